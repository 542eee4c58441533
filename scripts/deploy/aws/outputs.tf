output "load_balancer" {
  description = "The dns_name and zone_id for an alias record, and the arn."
  value       = { dns_name = aws_lb.this.dns_name, zone_id = aws_lb.this.zone_id, arn = aws_lb.this.arn }
}

output "security_group_id" {
  description = "The redirectors' security group. Add it to existing_group, or let Vault admit it."
  value       = aws_security_group.this["targets"].id
}

output "user_data" {
  description = "A bash script for the instances of existing_group. Run it as a cloud-init part of its own."
  value       = local.user_data
  precondition {
    condition     = !local.attached || !can(regex("(?i)TLS_POLICY=\" *modern|TLS_MIN=\"[^\"]*3", local.inputs.settings))
    error_message = "With existing_group, settings must allow TLS 1.2: the load balancer's HTTPS health check needs it."
  }
}

output "iam_policy" {
  description = "The policy that the role of existing_group needs, as JSON."
  value       = local.iam_policy
}

output "iam_role_name" {
  description = "The role of new_group, for further policies such as Session Manager's."
  value       = one(aws_iam_role.new[*].name)
}
