locals {
  settings = merge({
    log-format = "json"
    # Two failed health checks take 10 s, and the load balancer needs some more to act on them.
    shutdown-delay = "25s"
  }, var.settings)

  new_disks = var.new_disk == null ? [] : split(",", var.new_disk)
  peers     = { for name, member in local.members : name => "${name}=https://${member.address}:2380" }
  disks     = { for name in keys(local.members) : name => can(local.voters[name]) ? var.disk : coalesce(var.storage_disk, var.disk) }

  configuration = {
    for name, member in local.members : name => merge(local.settings, {
      name                        = name
      zone                        = member.zone
      data-dir                    = "/var/lib/spine/data"
      listen-client-urls          = "https://0.0.0.0:2379"
      listen-fhir-urls            = "https://0.0.0.0:8080"
      listen-metrics-urls         = "http://0.0.0.0:2381"
      listen-peer-urls            = "https://${member.address}:2380"
      advertise-client-urls       = "https://${member.address}:2379"
      initial-advertise-peer-urls = "https://${member.address}:2380"
      initial-cluster             = join(",", [for other in distinct(concat(keys(local.voters), [name])) : local.peers[other]])
      initial-cluster-token       = var.name

      # A member with data ignores this. Without data, `existing` never founds a second cluster.
      initial-cluster-state = var.bootstrap && can(local.voters[name]) ? "new" : "existing"
      cert-file             = "/run/spine-secrets/server.pem"
      key-file              = "/run/spine-secrets/server-key.pem"
      peer-cert-file        = "/run/spine-secrets/peer.pem"
      peer-key-file         = "/run/spine-secrets/peer-key.pem"
      peer-trusted-ca-file  = "/run/spine-secrets/peer-ca.pem"
      peer-client-cert-auth = true
      encryption-key-file   = "/run/spine-secrets/encryption-key"
      }, var.bootstrap && can(local.voters[name]) ? {
      initial-root-password-file = "/run/spine-secrets/root-password"
    } : {})
  }

  install_packages = templatefile("${path.module}/templates/install-packages.sh.tftpl", {
    region         = local.region
    package_bucket = var.package_bucket
    packages       = var.packages
  })

  user_data = {
    for name, member in local.members : name => templatefile("${path.module}/templates/user-data.sh.tftpl", {
      region           = local.region
      member           = "${var.name}-${name}"
      volume           = replace(aws_ebs_volume.data[name].id, "-", "")
      may_format       = var.bootstrap || contains(local.new_disks, name)
      install_packages = local.install_packages
      kms_key          = aws_kms_key.this.arn
      secret           = aws_secretsmanager_secret.tls[name].arn
      configuration    = yamlencode(local.configuration[name])
      fetch_secrets    = file("${path.module}/templates/fetch-secrets.sh")
    })
  }
}

resource "aws_ebs_volume" "data" {
  for_each = local.members

  availability_zone = each.value.zone
  type              = "gp3"
  size              = local.disks[each.key].size
  iops              = local.disks[each.key].iops
  throughput        = local.disks[each.key].throughput
  encrypted         = true
  kms_key_id        = aws_kms_key.this.arn
  tags              = { Name = "${var.name}-${each.key}" }

  lifecycle {
    prevent_destroy = true
  }
}

resource "aws_instance" "member" {
  for_each = local.members

  ami                  = var.ami
  instance_type        = can(local.voters[each.key]) ? var.instance_type : coalesce(var.storage_instance_type, var.instance_type)
  iam_instance_profile = aws_iam_instance_profile.member[each.key].name
  user_data            = local.user_data[each.key]
  tags                 = { Name = "${var.name}-${each.key}" }

  primary_network_interface {
    network_interface_id = aws_network_interface.member[each.key].id
  }

  metadata_options {
    http_endpoint               = "enabled"
    http_tokens                 = "required"
    http_put_response_hop_limit = 1
  }

  root_block_device {
    volume_type = "gp3"
    volume_size = 20
    encrypted   = true
    kms_key_id  = aws_kms_key.this.arn
  }

  lifecycle {
    # A change of any of these would stop or replace all instances together. They take effect for one member
    # with `apply -replace`.
    ignore_changes = [
      ami, instance_type, user_data, iam_instance_profile, primary_network_interface, root_block_device,
    ]
  }

  # The first boot needs these.
  depends_on = [
    aws_iam_role_policy.member, aws_route_table_association.member, aws_vpc_endpoint.interface,
    aws_vpc_security_group_egress_rule.s3, aws_vpc_security_group_egress_rule.flow,
    aws_vpc_security_group_ingress_rule.flow,
  ]
}

resource "aws_volume_attachment" "data" {
  for_each = local.members

  device_name = "/dev/sdf"
  instance_id = aws_instance.member[each.key].id
  volume_id   = aws_ebs_volume.data[each.key].id
  # So that spined hands over its leadership, and the file system is unmounted.
  stop_instance_before_detaching = true
}
