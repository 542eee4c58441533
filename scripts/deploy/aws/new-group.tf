# The layout with instances of its own. There is no instance refresh: EC2 health checks cannot see a
# failed installation, so a wrong checksum would replace every working instance.
resource "aws_autoscaling_group" "new" {
  count               = local.attached ? 0 : 1
  name                = var.name
  min_size            = var.new_group.size
  max_size            = var.new_group.size
  vpc_zone_identifier = var.new_group.subnet_ids
  target_group_arns   = values(aws_lb_target_group.this)[*].arn
  health_check_type   = "EC2" # Never ELB: that check fails while Vault is sealed, and in each drain.
  depends_on          = [aws_iam_role_policy.new, aws_vpc_security_group_egress_rule.new]
  launch_template {
    id      = aws_launch_template.new[0].id
    version = aws_launch_template.new[0].latest_version
  }
  lifecycle {
    precondition {
      condition     = var.existing_group == null
      error_message = "Set either existing_group or new_group, not both."
    }
  }
}

resource "aws_launch_template" "new" {
  count         = local.attached ? 0 : 1
  name_prefix   = "${var.name}-"
  image_id      = var.new_group.image_id
  instance_type = var.new_group.instance_type
  user_data     = base64encode(local.user_data)
  iam_instance_profile { arn = aws_iam_instance_profile.new[0].arn }
  metadata_options { http_tokens = "required" }
  network_interfaces {
    associate_public_ip_address = false
    delete_on_termination       = true
    security_groups             = [aws_security_group.this["targets"].id]
  }
  block_device_mappings {
    device_name = data.aws_ami.new[0].root_device_name
    ebs {
      encrypted   = true # The private key is on it.
      volume_size = var.new_group.disk_gib
    }
  }
}

data "aws_ami" "new" {
  count              = local.attached ? 0 : 1
  include_deprecated = true
  filter {
    name   = "image-id"
    values = [var.new_group.image_id]
  }
}

# For Vault, Consul, Secrets Manager and packages. An existing group keeps its own outbound rules.
resource "aws_vpc_security_group_egress_rule" "new" {
  count             = local.attached ? 0 : 1
  security_group_id = aws_security_group.this["targets"].id
  cidr_ipv4         = "0.0.0.0/0"
  ip_protocol       = "-1"
}

resource "aws_iam_role" "new" {
  count       = local.attached ? 0 : 1
  name_prefix = "${var.name}-"
  assume_role_policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Action = "sts:AssumeRole", Principal = { Service = "ec2.amazonaws.com" } }]
  })
}

resource "aws_iam_role_policy" "new" {
  count  = local.attached ? 0 : 1
  role   = aws_iam_role.new[0].name
  policy = local.iam_policy
}

resource "aws_iam_instance_profile" "new" {
  count       = local.attached ? 0 : 1
  name_prefix = "${var.name}-"
  role        = aws_iam_role.new[0].name
}
