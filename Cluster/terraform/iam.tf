# A role for each member, so that none can read another's keys.

locals {
  package_arns = [for key in keys(var.packages) : "${local.arn}:s3:::${var.package_bucket}/${key}"]

  instance_trust = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Action = "sts:AssumeRole", Principal = { Service = "ec2.amazonaws.com" } }]
  })
  # What every instance needs.
  instance_statements = [
    { Sid = "Packages", Effect = "Allow", Action = ["s3:GetObject"], Resource = local.package_arns },
    {
      # There is no SSH. These actions take no resource.
      Sid    = "SessionManager"
      Effect = "Allow"
      Action = [
        "ssm:UpdateInstanceInformation", "ssmmessages:CreateControlChannel", "ssmmessages:CreateDataChannel",
        "ssmmessages:OpenControlChannel", "ssmmessages:OpenDataChannel",
      ]
      Resource = ["*"]
    },
  ]
}

resource "aws_iam_role" "member" {
  for_each = local.members

  name               = "${var.name}-${each.key}"
  assume_role_policy = local.instance_trust
}

resource "aws_iam_instance_profile" "member" {
  for_each = local.members

  name = "${var.name}-${each.key}"
  role = aws_iam_role.member[each.key].name
}

resource "aws_iam_role_policy" "member" {
  for_each = local.members

  name = "member"
  role = aws_iam_role.member[each.key].name
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = concat(local.backup_policies.cluster.Statement, local.backup_key_use.write, local.document_statements, local.instance_statements, [
      {
        Sid      = "OwnCertificates"
        Effect   = "Allow"
        Action   = ["secretsmanager:GetSecretValue"]
        Resource = [aws_secretsmanager_secret.tls[each.key].arn]
      },
      {
        Sid      = "DecryptOwnCertificates"
        Effect   = "Allow"
        Action   = ["kms:Decrypt"]
        Resource = [aws_kms_key.this.arn]
        Condition = {
          StringEquals = {
            "kms:ViaService"                  = "secretsmanager.${local.region}.amazonaws.com"
            "kms:EncryptionContext:SecretARN" = aws_secretsmanager_secret.tls[each.key].arn
          }
        }
      },
      {
        Sid       = "OwnEncryptionKey"
        Effect    = "Allow"
        Action    = ["kms:Decrypt", "kms:GenerateDataKeyWithoutPlaintext"]
        Resource  = [aws_kms_key.this.arn]
        Condition = { StringEquals = { "kms:EncryptionContext:member" = "${var.name}-${each.key}" } }
      },
    ])
  })
}
