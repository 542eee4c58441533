# Two redirectors on instances of their own. To run them on the Vault nodes, see docs/aws.md.
terraform {
  required_providers {
    aws = { source = "hashicorp/aws", version = "~> 6.0" }
  }
}

variable "subnet_ids" { type = list(string) }
variable "image_id" { type = string }
variable "package_url" { type = string }
variable "package_sha256" { type = string }
variable "secret_arn" { type = string }

module "redirector" {
  source         = "../"
  subnet_ids     = var.subnet_ids
  client_cidrs   = ["10.0.0.0/16"]
  new_group      = { image_id = var.image_id, subnet_ids = var.subnet_ids }
  package_url    = var.package_url
  package_sha256 = var.package_sha256
  secret_arn     = var.secret_arn
  settings       = { VAULT_REDIRECTOR_VAULT_SEED = "https://vault-nodes.example.com:8200" }
}

output "dns_name" {
  value = module.redirector.load_balancer.dns_name
}
