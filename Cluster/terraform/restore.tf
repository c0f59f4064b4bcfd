# With `restore_from`, a host from which the recovery team restores another deployment's backups into this cluster.
# Members never get the backups' identity, or access to that bucket.

locals {
  restores = var.restore_from == null ? {} : { recovery = var.restore_from }

  # The policy `recovery`, for the other deployment's bucket.
  restore_reads = flatten([for source in local.restores : jsondecode(replace(replace(
    file("${path.module}/../iam/recovery.json"), "arn:aws:s3:::BUCKET", "${local.arn}:s3:::${source.bucket}"
  ), "PREFIX", source.prefix)).Statement])

  restore_key_use = flatten([for source in local.restores : jsondecode(replace(replace(
    file("${path.module}/../iam/kms-write.json"), "KEY_ARN", source.kms_key
  ), "REGION", local.region)).Statement if source.kms_key != null])
}

resource "aws_iam_role" "recovery" {
  for_each = local.restores

  name               = "${var.name}-recovery-host"
  assume_role_policy = local.instance_trust
}

resource "aws_iam_instance_profile" "recovery" {
  for_each = local.restores

  name = "${var.name}-recovery-host"
  role = aws_iam_role.recovery[each.key].name
}

resource "aws_iam_role_policy" "recovery" {
  for_each = local.restores

  name = "recovery"
  role = aws_iam_role.recovery[each.key].name
  policy = jsonencode({
    Version   = "2012-10-17"
    Statement = concat(local.restore_reads, local.restore_key_use, local.document_statements, local.instance_statements)
  })
}

resource "aws_security_group" "recovery" {
  for_each = local.restores

  name        = "${var.name}-recovery"
  description = "The recovery host of the record store"
  vpc_id      = aws_vpc.this.id
}

resource "aws_vpc_security_group_egress_rule" "recovery_s3" {
  for_each = local.restores

  security_group_id = aws_security_group.recovery[each.key].id
  prefix_list_id    = aws_vpc_endpoint.s3.prefix_list_id
  ip_protocol       = "tcp"
  from_port         = 443
  to_port           = 443
}

resource "aws_instance" "recovery" {
  for_each = local.restores

  ami                    = var.ami
  instance_type          = var.instance_type
  iam_instance_profile   = aws_iam_instance_profile.recovery[each.key].name
  subnet_id              = aws_subnet.member["n1"].id
  vpc_security_group_ids = [aws_security_group.recovery[each.key].id]
  user_data              = local.install_packages
  tags                   = { Name = "${var.name}-recovery" }

  metadata_options {
    http_endpoint               = "enabled"
    http_tokens                 = "required"
    http_put_response_hop_limit = 1
  }

  root_block_device {
    volume_type = "gp3"
    volume_size = each.value.disk_size
    encrypted   = true
    kms_key_id  = aws_kms_key.this.arn
  }

  lifecycle {
    # A change would interrupt the restore.
    ignore_changes = [ami, instance_type, user_data]
  }

  # It takes any free address, so the members take theirs first. The first boot needs the others.
  depends_on = [
    aws_network_interface.member, aws_iam_role_policy.recovery, aws_route_table_association.member,
    aws_vpc_endpoint.interface, aws_vpc_security_group_egress_rule.recovery_s3, aws_vpc_security_group_egress_rule.flow,
    aws_vpc_security_group_ingress_rule.flow,
  ]
}
