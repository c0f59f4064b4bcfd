# Encrypts the volumes, the TLS secrets and each member's key for encryption at rest.
resource "aws_kms_key" "this" {
  description             = "Record store ${var.name}"
  enable_key_rotation     = true
  deletion_window_in_days = 30

  lifecycle {
    prevent_destroy = true
  }
}

resource "aws_kms_alias" "this" {
  name          = "alias/${var.name}"
  target_key_id = aws_kms_key.this.key_id
}

# Created empty. The operator stores the values, so they never pass through the state.
resource "aws_secretsmanager_secret" "tls" {
  for_each = local.members

  name        = "${var.name}/${each.key}/tls"
  description = "The certificates and private keys of member ${each.key}"
  kms_key_id  = aws_kms_key.this.arn
}
