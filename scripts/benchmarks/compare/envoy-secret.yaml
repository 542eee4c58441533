# The certificate of envoy.yaml. Envoy reads it again when a file is moved into its directory.
resources:
- "@type": type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.Secret
  name: own
  tls_certificate:
    certificate_chain: {filename: "${DIRECTORY}/bundle.pem"}
    private_key: {filename: "${DIRECTORY}/bundle.pem"}
