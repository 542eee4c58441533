# For the configuration of an OpenBao agent that runs as root: it gets a certificate from
# the secrets engine `pki`, and later a new one. Adapt the role and the name. A running
# vault-redirector loads new files without a restart.
#
# First remove any EC PARAMETERS block, as from `openssl ecparam -genkey`, or the agent never issues:
#   sed -i '/BEGIN EC PARAMETERS/,/END EC PARAMETERS/d' /etc/vault-redirector/key.pem

# OpenBao 2.7.2 ignores this setting, and renews late; see "Renew automatically" in certificates.md. An
# agent has only one template_config block: if yours has one, add the setting there.
template_config {
  lease_renewal_threshold = 0.6
}

template {
  # The key, and the certificate from which the agent knows, also after a restart, when to renew.
  # Never write a key with writeToFile: every user can open its file until it sets the permissions.
  destination = "/etc/vault-redirector/key.pem"
  group       = "ssl-cert"
  perms       = "0640"
  # This agent keeps only the issuing CA, and has no .CAChain. So the chain comes from the engine's
  # issuer that has this certificate, which need not be the default issuer. If that issuer has been
  # deleted, chain.pem stays as it is. Reading issuers needs no policy.
  contents = <<-TEMPLATE
    {{- with $leaf := pkiCert "pki/issue/vault-redirector" "common_name=vault.example.com" "ttl=720h" -}}
    {{ .Cert }}{{ .CA }}{{ .Key }}
    {{- range secrets "pki/issuers" }}{{ with secret (printf "pki/issuer/%s/json" .) }}
    {{- if eq (trimSpace .Data.certificate) (trimSpace $leaf.CA) }}
    {{- $chain := $leaf.Cert }}
    {{- range .Data.ca_chain }}{{ $chain = printf "%s%s\n" $chain (trimSpace .) }}{{ end }}
    {{- $chain | writeToFile "/etc/vault-redirector/chain.pem" "root" "ssl-cert" "0640" }}
    {{- end }}{{ end }}{{ end }}
    {{- end -}}
  TEMPLATE
}
