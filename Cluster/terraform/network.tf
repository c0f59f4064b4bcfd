# A VPC without an internet gateway. Members reach AWS through endpoints only.

data "aws_region" "current" {}
data "aws_partition" "current" {}
data "aws_caller_identity" "current" {}

locals {
  region = data.aws_region.current.region
  arn    = "arn:${data.aws_partition.current.partition}"
  voters = {
    for index, zone in var.zones : "n${index + 1}" => {
      zone    = zone
      subnet  = "n${index + 1}"
      address = cidrhost(cidrsubnet(var.vpc_cidr, 2, index), 10)
    }
  }
  # s1, s2 and s3 are in the three zones, s4 in the first again. AWS reserves a subnet's first four addresses.
  storage_indexes = { for name in var.storage_members : name => tonumber(substr(name, 1, -1)) - 1 }
  storage_members = {
    for name, index in local.storage_indexes : name => {
      zone    = var.zones[index % 3]
      subnet  = "storage-${index % 3 + 1}"
      address = cidrhost(cidrsubnet(var.vpc_cidr, 4, 12 + index % 3), 4 + floor(index / 3))
    }
  }
  members = merge(local.voters, local.storage_members)

  # Storage members have subnets of their own: the load balancer and the endpoints take any address in the voters'.
  subnets = merge(
    { for index, zone in var.zones : "n${index + 1}" => { zone = zone, cidr = cidrsubnet(var.vpc_cidr, 2, index) } },
    {
      for index, zone in var.zones : "storage-${index + 1}" => { zone = zone, cidr = cidrsubnet(var.vpc_cidr, 4, 12 + index) }
      if length(var.storage_members) > 0
    },
  )
  voter_subnets = [for name in keys(local.voters) : aws_subnet.member[name].id]
}

resource "aws_vpc" "this" {
  cidr_block           = var.vpc_cidr
  enable_dns_hostnames = true
  tags                 = { Name = var.name }
}

resource "aws_subnet" "member" {
  for_each = local.subnets

  vpc_id                  = aws_vpc.this.id
  availability_zone       = each.value.zone
  cidr_block              = each.value.cidr
  map_public_ip_on_launch = false
  tags                    = { Name = "${var.name}-${each.key}" }
}

resource "aws_route_table" "this" {
  vpc_id = aws_vpc.this.id
  tags   = { Name = var.name }
}

resource "aws_route_table_association" "member" {
  for_each = local.subnets

  subnet_id      = aws_subnet.member[each.key].id
  route_table_id = aws_route_table.this.id
}

# A member's ID derives from its address, so the interface outlives the instance.
resource "aws_network_interface" "member" {
  for_each = local.members

  subnet_id       = aws_subnet.member[each.value.subnet].id
  private_ips     = [each.value.address]
  security_groups = [aws_security_group.member.id]
  tags            = { Name = "${var.name}-${each.key}" }

  lifecycle {
    prevent_destroy = true
  }
}

resource "aws_vpc_endpoint" "s3" {
  vpc_id            = aws_vpc.this.id
  service_name      = "com.amazonaws.${local.region}.s3"
  vpc_endpoint_type = "Gateway"
  route_table_ids   = [aws_route_table.this.id]

  # Records cannot be copied to any other bucket.
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = concat([
      { Effect = "Allow", Principal = "*", Action = ["s3:GetObject"], Resource = local.package_arns },
      { Effect = "Allow", Principal = "*", Action = ["s3:*"], Resource = [local.backup_arn, "${local.backup_arn}/*"] },
    ], [for statement in concat(local.restore_reads, local.document_statements) : merge(statement, { Principal = "*" })])
  })
}

resource "aws_vpc_endpoint" "interface" {
  for_each = toset(["kms", "secretsmanager", "ssm", "ssmmessages"])

  vpc_id              = aws_vpc.this.id
  service_name        = "com.amazonaws.${local.region}.${each.key}"
  vpc_endpoint_type   = "Interface"
  subnet_ids          = local.voter_subnets
  security_group_ids  = [aws_security_group.endpoints.id]
  private_dns_enabled = true

  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Effect    = "Allow", Principal = "*", Action = "*", Resource = "*"
      Condition = { StringEquals = { "aws:PrincipalAccount" = data.aws_caller_identity.current.account_id } }
    }]
  })

  # An endpoint takes any free address, so the members take theirs first.
  depends_on = [aws_network_interface.member]
}
