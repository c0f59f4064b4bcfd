# TCP listeners: TLS ends at the members, which therefore see client certificates.

locals {
  listeners = { client = 2379, fhir = 8080 }
}

resource "aws_lb" "this" {
  name                             = var.name
  load_balancer_type               = "network"
  internal                         = true
  subnets                          = local.voter_subnets
  security_groups                  = [aws_security_group.balancer.id]
  enable_cross_zone_load_balancing = true

  # It takes any free address, so the members take theirs first.
  depends_on = [aws_network_interface.member]
}

resource "aws_lb_target_group" "this" {
  for_each = local.listeners

  name        = "${var.name}-${each.key}"
  vpc_id      = aws_vpc.this.id
  target_type = "ip"
  protocol    = "TCP"
  port        = each.value
  # For the audit log and the limit on failed logins.
  preserve_client_ip = true

  # A stopping member fails /readyz and goes on serving. By default its connections would be reset at that moment.
  target_health_state {
    enable_unhealthy_connection_termination = false
    unhealthy_draining_interval             = 60
  }

  health_check {
    protocol            = "HTTP"
    port                = "2381"
    path                = "/readyz"
    matcher             = "200"
    interval            = 5
    timeout             = 4
    healthy_threshold   = 2
    unhealthy_threshold = 2
  }
}

resource "aws_lb_listener" "this" {
  for_each = local.listeners

  load_balancer_arn = aws_lb.this.arn
  protocol          = "TCP"
  port              = each.value

  default_action {
    type             = "forward"
    target_group_arn = aws_lb_target_group.this[each.key].arn
  }
}

resource "aws_lb_target_group_attachment" "member" {
  for_each = { for pair in setproduct(keys(local.listeners), keys(local.voters)) : join(" ", pair) => pair }

  target_group_arn = aws_lb_target_group.this[each.value[0]].arn
  target_id        = local.members[each.value[1]].address

  # A target that preserves client addresses must exist.
  depends_on = [aws_instance.member]
}
