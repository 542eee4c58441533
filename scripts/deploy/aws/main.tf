# A Network Load Balancer in front of vault-redirector. See docs/aws.md.
terraform {
  required_version = ">= 1.5"
  required_providers {
    aws = { source = "hashicorp/aws", version = "~> 6.0" }
  }
}

locals {
  # Not derived from existing_group: that group depends on the user data, which depends on this.
  attached = var.new_group == null
  vpc_id   = data.aws_subnet.balancer[0].vpc_id
  listeners = merge(
    { redirect = { port = 443, target = 8080 } },
    var.passthrough ? { passthrough = { port = 8200, target = 8082 } } : {},
  )
  # With PROXY v2, health checks have a header too, which --health-listen does not accept.
  health       = local.attached ? { protocol = "HTTPS", port = 8080 } : { protocol = "HTTP", port = 8081 }
  target_ports = toset([for port in concat(values(local.listeners)[*].target, [local.health.port]) : tostring(port)])
}

data "aws_subnet" "balancer" {
  count = length(var.subnet_ids)
  id    = var.subnet_ids[count.index]
}

resource "aws_lb" "this" {
  name                             = var.name
  load_balancer_type               = "network"
  internal                         = var.internal
  subnets                          = var.subnet_ids
  security_groups                  = [aws_security_group.this["balancer"].id]
  enable_cross_zone_load_balancing = true
}

resource "aws_lb_listener" "this" {
  for_each          = local.listeners
  load_balancer_arn = aws_lb.this.arn
  protocol          = "TCP"
  port              = each.value.port
  default_action {
    type             = "forward"
    target_group_arn = aws_lb_target_group.this[each.key].arn
  }
}

resource "aws_lb_target_group" "this" {
  for_each = local.listeners
  name     = "${var.name}-${each.key}"
  vpc_id   = local.vpc_id
  protocol = "TCP"
  port     = each.value.target
  # With preserved addresses, a client on a Vault node cannot reach that node's redirector.
  # Together with cross-zone balancing, as for new_group, a reused source port can also collide,
  # which delays or fails that connection: see AWS's troubleshooting guide for NLBs.
  preserve_client_ip = !local.attached
  proxy_protocol_v2  = local.attached
  # Auto Scaling waits this long before it terminates. New connections end after about 120 s.
  deregistration_delay = 300
  health_check {
    protocol            = local.health.protocol
    port                = local.health.port
    path                = "/vault-redirector-health"
    matcher             = "200"
    interval            = 5
    timeout             = 4
    healthy_threshold   = 2
    unhealthy_threshold = 2
  }
  # A draining redirector fails its health check on purpose, and still finishes its requests.
  target_health_state {
    enable_unhealthy_connection_termination = false
    unhealthy_draining_interval             = 300
  }
}

resource "aws_security_group" "this" {
  for_each    = toset(["balancer", "targets"])
  name_prefix = "${var.name}-${each.key}-"
  vpc_id      = local.vpc_id
}

resource "aws_vpc_security_group_ingress_rule" "clients" {
  for_each          = { for pair in setproduct(keys(local.listeners), toset(var.client_cidrs)) : join(" ", pair) => pair }
  security_group_id = aws_security_group.this["balancer"].id
  cidr_ipv4         = each.value[1]
  ip_protocol       = "tcp"
  from_port         = local.listeners[each.value[0]].port
  to_port           = local.listeners[each.value[0]].port
}

# Health checks need this rule too.
resource "aws_vpc_security_group_egress_rule" "balancer" {
  for_each                     = local.target_ports
  security_group_id            = aws_security_group.this["balancer"].id
  referenced_security_group_id = aws_security_group.this["targets"].id
  ip_protocol                  = "tcp"
  from_port                    = each.key
  to_port                      = each.key
}

# A reference to the balancer's group also matches connections with a preserved client address.
resource "aws_vpc_security_group_ingress_rule" "targets" {
  for_each                     = local.target_ports
  security_group_id            = aws_security_group.this["targets"].id
  referenced_security_group_id = aws_security_group.this["balancer"].id
  ip_protocol                  = "tcp"
  from_port                    = each.key
  to_port                      = each.key
}

data "aws_autoscaling_group" "existing" {
  count = local.attached ? 1 : 0
  name  = var.existing_group
  lifecycle {
    precondition {
      condition     = var.existing_group != null
      error_message = "Set either existing_group or new_group."
    }
  }
}

# A group that sets target_group_arns or traffic_source removes these again, unless it ignores
# changes to both.
# Later edits of that list then have no effect, so attach other target groups as this does. After
# the first apply, check that a plan shows no changes.
resource "aws_autoscaling_attachment" "existing" {
  for_each               = { for name, listener in local.listeners : name => listener if local.attached }
  autoscaling_group_name = var.existing_group
  lb_target_group_arn    = aws_lb_target_group.this[each.key].arn
  lifecycle {
    # This notices a later change of the health check type only at the next plan.
    precondition {
      condition     = !strcontains(data.aws_autoscaling_group.existing[0].health_check_type, "ELB")
      error_message = "The Auto Scaling group uses ELB health checks, so it would terminate its instances while Vault is sealed or a redirector drains. Change its health check type to EC2 first."
    }
  }
}
