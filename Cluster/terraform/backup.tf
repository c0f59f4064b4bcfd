# Everything here belongs to the backup account.

data "aws_caller_identity" "backup" {
  provider = aws.backup
}

data "aws_region" "backup" {
  provider = aws.backup
}

locals {
  backup_arn = "${local.arn}:s3:::${var.backup_bucket}"
  # The policies that the S3 tests exercise.
  backup_policies = {
    for role in ["cluster", "recovery", "prune"] : role => jsondecode(replace(replace(
      file("${path.module}/../iam/${role}.json"), "arn:aws:s3:::BUCKET", local.backup_arn
    ), "PREFIX", var.backup_prefix))
  }
  # Apart from those policies, because a bucket's policy cannot hold KMS actions.
  backup_key_use = {
    for use in ["write", "read"] : use => flatten([for key in compact([var.backup_kms_key]) : jsondecode(replace(replace(
      file("${path.module}/../iam/kms-${use}.json"), "KEY_ARN", key
    ), "REGION", local.region)).Statement])
  }
  member_roles = { AWS = [for role in aws_iam_role.member : role.arn] }
}

resource "aws_s3_bucket" "backup" {
  provider = aws.backup

  bucket              = var.backup_bucket
  object_lock_enabled = true

  lifecycle {
    prevent_destroy = true

    precondition {
      condition     = data.aws_caller_identity.backup.account_id != data.aws_caller_identity.current.account_id
      error_message = "The provider aws.backup must use another account than the cluster."
    }
    precondition {
      condition     = data.aws_region.backup.region == local.region
      error_message = "The provider aws.backup must use the cluster's region, because an S3 endpoint reaches no other."
    }
  }
}

resource "aws_s3_bucket_versioning" "backup" {
  provider = aws.backup

  bucket = aws_s3_bucket.backup.id
  versioning_configuration {
    status = "Enabled"
  }
}

resource "aws_s3_bucket_server_side_encryption_configuration" "backup" {
  provider = aws.backup
  count    = var.backup_kms_key == null ? 0 : 1

  bucket = aws_s3_bucket.backup.id
  rule {
    bucket_key_enabled = true
    apply_server_side_encryption_by_default {
      sse_algorithm     = "aws:kms"
      kms_master_key_id = var.backup_kms_key
    }
  }

  depends_on = [aws_iam_role_policy.member]
}

resource "aws_s3_bucket_ownership_controls" "backup" {
  provider = aws.backup

  bucket = aws_s3_bucket.backup.id
  rule {
    object_ownership = "BucketOwnerEnforced"
  }
}

resource "aws_s3_bucket_public_access_block" "backup" {
  provider = aws.backup

  bucket                  = aws_s3_bucket.backup.id
  block_public_acls       = true
  block_public_policy     = true
  ignore_public_acls      = true
  restrict_public_buckets = true
}

# Repeats the members' own policy, so that an administrator of the cluster's account cannot widen it.
resource "aws_s3_bucket_policy" "backup" {
  provider = aws.backup

  bucket = aws_s3_bucket.backup.id
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = concat(
      [for statement in local.backup_policies.cluster.Statement : merge(statement, { Principal = local.member_roles })],
      [
        for statement in local.backup_policies.recovery.Statement :
        merge(statement, { Sid = "Readers${statement.Sid}", Principal = { AWS = var.backup_readers } })
        if length(var.backup_readers) > 0
      ],
      [
        {
          Sid       = "OnlyTLS"
          Effect    = "Deny"
          Principal = "*"
          Action    = ["s3:*"]
          Resource  = [local.backup_arn, "${local.backup_arn}/*"]
          Condition = { Bool = { "aws:SecureTransport" = "false" } }
        },
        {
          Sid       = "OnlyFromTheVPC"
          Effect    = "Deny"
          Principal = local.member_roles
          Action    = ["s3:*"]
          Resource  = [local.backup_arn, "${local.backup_arn}/*"]
          Condition = { StringNotEquals = { "aws:SourceVpce" = aws_vpc_endpoint.s3.id } }
        },
        {
          # The backup account could not read an object under another key, such as the members' own aws/s3.
          Sid       = "NoOtherKeys"
          Effect    = "Deny"
          Principal = local.member_roles
          Action    = ["s3:PutObject"]
          Resource  = ["${local.backup_arn}/*"]
          Condition = {
            StringLike      = { "s3:x-amz-server-side-encryption" = "aws:kms*" }
            StringNotEquals = { "s3:x-amz-server-side-encryption-aws-kms-key-id" = coalesce(var.backup_kms_key, "none") }
          }
        },
        {
          # Nobody can shorten a compliance lock, so stolen credentials must not set one for decades.
          Sid       = "BoundedLocks"
          Effect    = "Deny"
          Principal = local.member_roles
          Action    = ["s3:PutObject", "s3:PutObjectRetention"]
          Resource  = ["${local.backup_arn}/*"]
          Condition = { NumericGreaterThan = { "s3:object-lock-remaining-retention-days" = var.backup_lock_days_max } }
        },
      ],
    )
  })

  depends_on = [aws_s3_bucket_public_access_block.backup]
}

# For the recovery team to attach to its own roles. `recovery` encrypts the pins that it adds.
resource "aws_iam_policy" "backup" {
  provider = aws.backup
  for_each = toset(["recovery", "prune"])

  name = "${var.name}-${each.key}"
  policy = jsonencode({
    Version   = "2012-10-17"
    Statement = concat(local.backup_policies[each.key].Statement, local.backup_key_use[each.key == "recovery" ? "write" : "read"])
  })
}
