# With `document_bucket`, a bucket for the content of large documents. It is in the cluster's account, because it is no backup.

locals {
  document_buckets = toset(compact([var.document_bucket]))
  document_prefix  = "live"
  # For the members, the recovery host and the S3 endpoint.
  document_statements = flatten([for bucket in local.document_buckets : [
    for statement in jsondecode(replace(replace(
      file("${path.module}/../iam/documents.json"), "arn:aws:s3:::BUCKET", "${local.arn}:s3:::${bucket}"
    ), "PREFIX", local.document_prefix)).Statement : merge(statement, { Sid = "Documents${statement.Sid}" })
  ]])
}

resource "aws_s3_bucket" "documents" {
  for_each = local.document_buckets

  bucket = each.key

  lifecycle {
    prevent_destroy = true
  }
}

resource "aws_s3_bucket_public_access_block" "documents" {
  for_each = aws_s3_bucket.documents

  bucket                  = each.value.id
  block_public_acls       = true
  block_public_policy     = true
  ignore_public_acls      = true
  restrict_public_buckets = true
}

resource "aws_s3_bucket_policy" "documents" {
  for_each = aws_s3_bucket.documents

  bucket = each.value.id
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [for sid, rule in {
      OnlyTLS        = { Principal = "*", Condition = { Bool = { "aws:SecureTransport" = "false" } } }
      OnlyFromTheVPC = { Principal = local.member_roles, Condition = { StringNotEquals = { "aws:SourceVpce" = aws_vpc_endpoint.s3.id } } }
      } : merge(rule, {
        Sid = sid, Effect = "Deny", Action = ["s3:*"], Resource = ["${local.arn}:s3:::${each.key}", "${local.arn}:s3:::${each.key}/*"]
    })]
  })

  depends_on = [aws_s3_bucket_public_access_block.documents]
}
