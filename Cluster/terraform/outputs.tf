output "load_balancer" {
  description = "The DNS name for clients: port 2379, and 8080 for FHIR."
  value       = aws_lb.this.dns_name
}

output "endpoints" {
  description = "For spinectl --endpoints."
  value       = join(",", [for member in local.voters : "https://${member.address}:2379"])
}

output "initial_cluster" {
  description = "For spinectl cert create --member."
  value       = join(",", values(local.peers))
}

output "members" {
  description = "Each member's zone, address, instance, volume and TLS secret."
  value = {
    for name, member in local.members : name => {
      zone       = member.zone
      address    = member.address
      instance   = aws_instance.member[name].id
      volume     = aws_ebs_volume.data[name].id
      tls_secret = aws_secretsmanager_secret.tls[name].arn
    }
  }
}

output "network" {
  description = "For peering or a transit gateway, and for further security group rules."
  value = {
    vpc            = aws_vpc.this.id
    route_table    = aws_route_table.this.id
    subnets        = [for subnet in aws_subnet.member : subnet.id]
    security_group = aws_security_group.member.id
  }
}

output "backup_repository" {
  description = "For spinectl backup enable --repository."
  value       = "s3://${var.backup_bucket}/${var.backup_prefix}?region=${local.region}"
}

output "document_bucket" {
  description = "With document_bucket: the value of the setting document-bucket, and of a restore's --document-bucket."
  value       = one([for bucket in local.document_buckets : "s3://${bucket}/${local.document_prefix}?region=${local.region}"])
}

output "backup_key_statements" {
  description = "With backup_kms_key: the statements that the key's policy needs for the members and backup_readers."
  value = jsonencode(concat(
    [for statement in local.backup_key_use.write : merge(statement, { Principal = local.member_roles, Resource = "*" })],
    [
      for statement in local.backup_key_use.write :
      merge(statement, { Principal = { AWS = tolist(var.backup_readers) }, Resource = "*" }) if length(var.backup_readers) > 0
    ],
  ))
}

output "restore" {
  description = "With restore_from: the recovery host, its role, the repository, and the statements that the other bucket's policy needs."
  value = one([for name, source in local.restores : {
    instance   = aws_instance.recovery[name].id
    role       = aws_iam_role.recovery[name].arn
    repository = "s3://${source.bucket}/${source.prefix}?region=${local.region}"
    bucket_statements = jsonencode([
      for statement in local.restore_reads :
      merge(statement, { Sid = "Readers${statement.Sid}", Principal = { AWS = [aws_iam_role.recovery[name].arn] } })
    ])
  }])
}

output "backup_policies" {
  description = "The ARNs of the policies `recovery` and `prune` in the backup account."
  value       = { for name, policy in aws_iam_policy.backup : name => policy.arn }
}
