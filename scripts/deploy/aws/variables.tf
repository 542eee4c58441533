# The user data supports these images, and installs the AWS CLI unless the image has it:
#
#   Debian 12 and 13, Ubuntu 22.04   .deb   the CLI is the package awscli
#   Ubuntu 24.04                     .deb   the CLI is a snap: instances must reach the Snap Store
#   Amazon Linux 2023                .rpm   the image has the CLI
#   RHEL 9                           .rpm   the CLI is the package awscli2, or add it to the image
#
# Instances must reach Secrets Manager, package_url and their distribution's repositories. If your
# own KMS key encrypts the secret or the package, their role also needs kms:Decrypt.

variable "name" {
  description = "Name of the load balancer, and prefix of the other resources."
  type        = string
  default     = "vault-redirector"
  validation {
    condition     = can(regex("^[a-zA-Z0-9]([a-zA-Z0-9-]{0,18}[a-zA-Z0-9])?$", var.name))
    error_message = "Use at most 20 letters, digits and inner hyphens."
  }
}

variable "subnet_ids" {
  description = "The load balancer's subnets, one in each availability zone that has redirectors."
  type        = list(string)
  validation {
    condition     = length(var.subnet_ids) > 0
    error_message = "Name at least one subnet."
  }
}

variable "client_cidrs" {
  description = "The networks that may connect to the load balancer."
  type        = list(string)
  validation {
    condition     = length(var.client_cidrs) > 0 && can([for cidr in var.client_cidrs : cidrnetmask(cidr)])
    error_message = "Name at least one network, each an IPv4 CIDR block such as 10.0.0.0/16."
  }
}

variable "internal" {
  description = "Whether the load balancer has only private addresses."
  type        = bool
  default     = true
}

# To send no header, add VAULT_REDIRECTOR_PASSTHROUGH_PROXY_PROTOCOL = "off" to settings. Vault then
# sees the redirector's address.
variable "passthrough" {
  description = "Whether to serve the passthrough port on 8200, besides redirects on 443. Vault must accept its PROXY header."
  type        = bool
  default     = false
}

variable "existing_group" {
  description = "Name of your Auto Scaling group to attach to. Set either this or new_group."
  type        = string
  default     = null
}

variable "new_group" {
  description = "An Auto Scaling group to create. Its instances get no public address."
  type = object({
    image_id      = string
    subnet_ids    = list(string)
    instance_type = optional(string, "t3.small")
    size          = optional(number, 2)
    disk_gib      = optional(number, 20)
  })
  default = null
}

variable "package_url" {
  description = "Where instances download the .deb or .rpm: s3://BUCKET/KEY, or a URL that needs no credentials and does not expire."
  type        = string
  validation {
    condition = anytrue([
      can(regex("^https?://[^\\s?]+\\.(deb|rpm)(\\?\\S*)?$", var.package_url)),
      # In the IAM policy, * and ? would be wildcards, and $ would start a variable.
      can(regex("^s3://[a-z0-9.-]+/[^*?$\\r\\n]+\\.(deb|rpm)$", var.package_url)),
    ])
    error_message = "Expected the http or https URL of a .deb or .rpm file, or its s3://BUCKET/KEY without *, ? or $."
  }
  validation {
    condition     = !can(regex("[?&](X-Amz-Signature|AWSAccessKeyId)=", var.package_url))
    error_message = "A presigned URL expires, and later instances would start without a redirector. For a private bucket, use s3://BUCKET/KEY."
  }
}

variable "package_sha256" {
  description = "The package's SHA-256 checksum."
  type        = string
  validation {
    condition     = can(regex("^[0-9a-fA-F]{64}$", trimspace(var.package_sha256)))
    error_message = "Expected 64 hexadecimal digits, without a file name."
  }
}

variable "secret_arn" {
  description = "The Secrets Manager secret with the certificate chain and its key, as PEM text."
  type        = string
  validation {
    condition     = can(regex("^arn:[a-z-]+:secretsmanager:[a-z0-9-]+:\\d{12}:secret:[\\w/+=.@-]+-[a-zA-Z0-9]{6}$", var.secret_arn))
    error_message = "Expected the secret's complete ARN, which ends with a hyphen and six characters."
  }
}

variable "vault_ca_pem" {
  description = "The CAs of the Vault nodes, as PEM text. The default is the system's CAs."
  type        = string
  default     = ""
  validation {
    condition     = can(regex("^$|BEGIN CERTIFICATE", var.vault_ca_pem)) && !strcontains(var.vault_ca_pem, "PRIVATE KEY")
    error_message = "Expected PEM certificates, not a path, and no private key: user data is not secret."
  }
}

# If the setup command refuses these, the user data fails, and a running service keeps its previous
# settings. Variables that are not Vault's, OpenBao's or Consul's reach the service through
# /etc/vault-redirector/aws.env.
variable "settings" {
  description = "The service's environment variables, such as VAULT_REDIRECTOR_VAULT_SEED. They are not secret."
  type        = map(string)
  validation {
    condition     = can([for name, value in var.settings : [regex("^[A-Z][A-Z0-9_]*$", name), regex("^[^\\r\\n]+$", value)]])
    error_message = "Each name must be in capitals, such as VAULT_REDIRECTOR_HOLD, and each value one non-empty line."
  }
  validation {
    condition     = anytrue([for name in keys(var.settings) : can(regex("^(VAULT_REDIRECTOR_VAULT_(SEED|ADDR)|CONSUL_HTTP_ADDR)$", name))])
    error_message = "Set VAULT_REDIRECTOR_VAULT_SEED, VAULT_REDIRECTOR_VAULT_ADDR or CONSUL_HTTP_ADDR."
  }
  validation {
    condition     = !anytrue([for name in keys(var.settings) : can(regex("^(OPTIONS|VAULT_REDIRECTOR_((CERT|KEY)_PATH|PROXY_PROTOCOL|(HEALTH|PASSTHROUGH)_LISTEN))$", name))])
    error_message = "The module sets OPTIONS, the certificate, the key, the listeners and the PROXY protocol version."
  }
  validation {
    condition     = !anytrue([for name in keys(var.settings) : can(regex("_(TOKEN|AUTH)$", name))])
    error_message = "Credentials would end up in user data and in the state. Use CONSUL_HTTP_TOKEN_FILE."
  }
}
