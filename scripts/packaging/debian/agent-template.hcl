# For the configuration of an agent of Vault or OpenBao that runs as root: it gets a certificate from
# the secrets engine `pki`, and a new one in time. Adapt the role and the name. A running
# vault-redirector loads new files without a restart.
template {
  # The key, and the certificate from which the agent knows, also after a restart, when to renew.
  # Never write a key with writeToFile: every user can open its file until it sets the permissions.
  destination = "/etc/vault-redirector/key.pem"
  group       = "ssl-cert"
  perms       = "0640"
  contents    = <<-TEMPLATE
    {{- with pkiCert "pki/issue/vault-redirector" "common_name=vault.example.com" "ttl=720h" -}}
    {{ .Cert }}{{ .CA }}{{ .Key }}
    {{- .Cert | writeToFile "/etc/vault-redirector/chain.pem" "root" "ssl-cert" "0640" }}
    {{- .CA | writeToFile "/etc/vault-redirector/chain.pem" "root" "ssl-cert" "0640" "append" }}
    {{- end -}}
  TEMPLATE
}
