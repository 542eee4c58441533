# For the configuration of a Vault agent that runs as root: it gets a certificate from
# the secrets engine `pki`, and a new one in time. Adapt the role and the name. A running
# vault-redirector loads new files without a restart.

# By default, the agent renews at about 90 % of the lifetime, when the redirector's status is already
# Critical. An agent has only one template_config block, which applies to all its templates: if yours
# has one, add the setting there. OpenBao 2.7.2 ignores it; see "Renew automatically" in operations.md.
template_config {
  lease_renewal_threshold = 0.6
}

template {
  # The key, and the certificate from which the agent knows, also after a restart, when to renew.
  # Never write a key with writeToFile: every user can open its file until it sets the permissions.
  destination = "/etc/vault-redirector/key.pem"
  group       = "ssl-cert"
  perms       = "0640"
  # .CA would be only the issuing CA, and .CAChain fails in OpenBao. The path ca_chain has the chain
  # of the engine's default issuer: if the role has another, use pki/issuer/NAME/json, and join its list.
  contents = <<-TEMPLATE
    {{- $issuers := "" -}}
    {{- with secret "pki/cert/ca_chain" }}{{ $issuers = .Data.ca_chain }}{{ end -}}
    {{- with pkiCert "pki/issue/vault-redirector" "common_name=vault.example.com" "ttl=720h" -}}
    {{ .Cert }}{{ .CA }}{{ .Key }}
    {{- $higher := $issuers | replaceAll (trimSpace .CA) "" }}
    {{- printf "%s\n%s\n%s\n" .Cert .CA $higher | writeToFile "/etc/vault-redirector/chain.pem" "root" "ssl-cert" "0640" }}
    {{- end -}}
  TEMPLATE
}
