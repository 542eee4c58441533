# EC2 limits user data to 16 KB. This script takes about half, plus vault_ca_pem. If your own parts
# do not fit beside it, compress them all with `gzip = true` in cloudinit_config. Comments in the
# two shell scripts count towards the limit.
#
# The user data succeeds if the setup command exits with 75, as it does before Vault is up.
# vault-redirector-aws.service then repeats that command until it succeeds and pins the cluster's
# ID, and so also starts a service that was stopped in the meantime.
locals {
  settings = merge(
    {
      VAULT_REDIRECTOR_CERT_PATH = "/etc/vault-redirector/secret.pem"
      # The first secret is checked before set-up adds its defaults, and other settings may need this.
      VAULT_REDIRECTOR_ADMIN = "127.0.0.1:9090"
    },
    local.attached ? {
      VAULT_REDIRECTOR_PROXY_PROTOCOL      = "v2"
      VAULT_REDIRECTOR_PROXY_PROTOCOL_FROM = join(",", data.aws_subnet.balancer[*].cidr_block)
    } : {},
    var.vault_ca_pem == "" ? {} : { VAULT_CACERT = "/etc/vault-redirector/aws-ca.pem" },
    var.settings,
  )
  inputs = {
    package_url    = var.package_url
    package_sha256 = lower(trimspace(var.package_sha256))
    secret_arn     = var.secret_arn
    passthrough    = tostring(var.passthrough)
    vault_ca       = var.vault_ca_pem
    fetch_secret   = file("${path.module}/fetch-secret.sh")
    # In double quotes, systemd takes everything literally but \ and ".
    settings = join("\n", [for name, value in local.settings : "${name}=\"${replace(value, "/[\\\\\"]/", "\\$0")}\""])
  }
  # A checkout on Windows may have CRLF line ends, which bash cannot run.
  user_data = replace(join("\n", concat(
    ["#!/bin/bash"],
    [for name, value in local.inputs : "${name}='${replace(value, "'", "'\\''")}'"],
    [file("${path.module}/user-data.sh")],
  )), "\r\n", "\n")
  partition   = split(":", var.secret_arn)[1]
  read_secret = { Effect = "Allow", Action = "secretsmanager:GetSecretValue", Resource = var.secret_arn }
  read_package = {
    Effect   = "Allow"
    Action   = "s3:GetObject"
    Resource = "arn:${local.partition}:s3:::${trimprefix(var.package_url, "s3://")}"
  }
  iam_policy = jsonencode({
    Version   = "2012-10-17"
    Statement = concat([local.read_secret], startswith(var.package_url, "s3://") ? [local.read_package] : [])
  })
}
