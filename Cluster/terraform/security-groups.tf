resource "aws_security_group" "member" {
  name        = "${var.name}-member"
  description = "Members of the record store"
  vpc_id      = aws_vpc.this.id
}

resource "aws_security_group" "balancer" {
  name        = "${var.name}-balancer"
  description = "The load balancer of the record store"
  vpc_id      = aws_vpc.this.id
}

resource "aws_security_group" "endpoints" {
  name        = "${var.name}-endpoints"
  description = "VPC endpoints"
  vpc_id      = aws_vpc.this.id
}

locals {
  groups = merge({ for name, group in aws_security_group.recovery : name => group.id }, {
    member    = aws_security_group.member.id
    balancer  = aws_security_group.balancer.id
    endpoints = aws_security_group.endpoints.id
  })
  # Each flow between two groups needs an egress and an ingress rule.
  flows = merge({
    peer            = { from = "member", to = "member", port = 2380 }
    member-client   = { from = "member", to = "member", port = 2379 }
    balancer-client = { from = "balancer", to = "member", port = 2379 }
    balancer-fhir   = { from = "balancer", to = "member", port = 8080 }
    balancer-health = { from = "balancer", to = "member", port = 2381 }
    aws-apis        = { from = "member", to = "endpoints", port = 443 }
    }, var.restore_from == null ? {} : {
    recovery-client   = { from = "recovery", to = "member", port = 2379 }
    recovery-aws-apis = { from = "recovery", to = "endpoints", port = 443 }
  })
  # Clients may also address each member, as `spinectl status` does.
  outside = concat(
    [for rule in setproduct(var.client_cidrs, ["balancer", "member"], values(local.listeners)) : { cidr = rule[0], to = rule[1], port = rule[2] }],
    [for cidr in var.monitoring_cidrs : { cidr = cidr, to = "member", port = 2381 }],
  )
}

resource "aws_vpc_security_group_ingress_rule" "flow" {
  for_each = local.flows

  description                  = each.key
  security_group_id            = local.groups[each.value.to]
  referenced_security_group_id = local.groups[each.value.from]
  ip_protocol                  = "tcp"
  from_port                    = each.value.port
  to_port                      = each.value.port
}

resource "aws_vpc_security_group_egress_rule" "flow" {
  for_each = local.flows

  description                  = each.key
  security_group_id            = local.groups[each.value.from]
  referenced_security_group_id = local.groups[each.value.to]
  ip_protocol                  = "tcp"
  from_port                    = each.value.port
  to_port                      = each.value.port
}

resource "aws_vpc_security_group_ingress_rule" "outside" {
  for_each = { for rule in local.outside : "${rule.to} ${rule.port} ${rule.cidr}" => rule }

  security_group_id = local.groups[each.value.to]
  cidr_ipv4         = each.value.cidr
  ip_protocol       = "tcp"
  from_port         = each.value.port
  to_port           = each.value.port
}

resource "aws_vpc_security_group_egress_rule" "s3" {
  security_group_id = aws_security_group.member.id
  prefix_list_id    = aws_vpc_endpoint.s3.prefix_list_id
  ip_protocol       = "tcp"
  from_port         = 443
  to_port           = 443
}
