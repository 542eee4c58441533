# For the configuration of a Vault Agent 1.18 or later that runs as root: it gets a certificate from
# the secrets engine `pki`, and a new one in time. Adapt the role and the name. A running
# vault-redirector loads new files without a restart. OpenBao's agent needs
# agent-template-openbao.hcl instead.
#
# First remove any EC PARAMETERS block, as from `openssl ecparam -genkey`, or the agent never issues:
#   sed -i '/BEGIN EC PARAMETERS/,/END EC PARAMETERS/d' /etc/vault-redirector/key.pem

# By default, the agent renews at about 90 % of the lifetime, when the redirector's status is already
# Critical. An agent has only one template_config block, which applies to all its templates: if yours
# has one, add the setting there.
template_config {
  lease_renewal_threshold = 0.6
}

template {
  # The key, and the certificate from which the agent knows, also after a restart, when to renew.
  # Never write a key with writeToFile: every user can open its file until it sets the permissions.
  destination = "/etc/vault-redirector/key.pem"
  group       = "ssl-cert"
  perms       = "0640"
  # After a restart, the agent takes .CAChain from the destination, so the whole chain goes there. The
  # engine's present chain may be that of another issuer.
  contents = <<-TEMPLATE
    {{- with pkiCert "pki/issue/vault-redirector" "common_name=vault.example.com" "ttl=720h" -}}
    {{- $chain := .Cert -}}
    {{- range .CAChain }}{{ if not (in $chain .) }}{{ $chain = print $chain . }}{{ end }}{{ end -}}
    {{ $chain }}{{ .Key }}
    {{- $chain | writeToFile "/etc/vault-redirector/chain.pem" "root" "ssl-cert" "0640" }}
    {{- end -}}
  TEMPLATE
}
