# Both providers are mocked, so nothing here contacts AWS. Tests/Process/Deployment/terraform_test.py runs this file.

mock_provider "aws" {
  mock_data "aws_region" { defaults = { region = "eu-west-2" } }
  mock_data "aws_partition" { defaults = { partition = "aws" } }
  mock_data "aws_caller_identity" { defaults = { account_id = "111111111111" } }
  mock_resource "aws_kms_key" { defaults = { arn = "arn:aws:kms:eu-west-2:111111111111:key/mock" } }
  mock_resource "aws_iam_role" { defaults = { arn = "arn:aws:iam::111111111111:role/mock" } }
  mock_resource "aws_lb" { defaults = { arn = "arn:aws:elasticloadbalancing:eu-west-2:111111111111:loadbalancer/net/mock/1" } }
  mock_resource "aws_lb_target_group" { defaults = { arn = "arn:aws:elasticloadbalancing:eu-west-2:111111111111:targetgroup/mock/1" } }
}

mock_provider "aws" {
  alias = "backup"
  mock_data "aws_region" { defaults = { region = "eu-west-2" } }
  mock_data "aws_caller_identity" { defaults = { account_id = "222222222222" } }
}

variables {
  zones          = ["eu-west-2a", "eu-west-2b", "eu-west-2c"]
  ami            = "ami-00000000000000001"
  package_bucket = "packages"
  # The SHA-256 of the text "package".
  packages      = { "spine/spine-record-store_0.2.0_amd64.deb" = "bc4a71180870f7945155fbb02f4b0a2e3faa2a62d6d31b7039013055ed19869a" }
  backup_bucket = "backups"
  client_cidrs  = ["10.1.0.0/16"]
}

# End of the settings that the Python test shares.

run "properties" {
  command = plan

  assert {
    condition     = !anytrue([for keys in local.configuration : can(keys["initial-root-password-file"]) || can(keys["insecure"])])
    error_message = "Only founders get root's password, and no member is insecure."
  }
  assert {
    condition = alltrue([for index, name in ["n1", "n2", "n3"] :
      aws_subnet.member[name].availability_zone == var.zones[index] && aws_ebs_volume.data[name].availability_zone == var.zones[index]
    ])
    error_message = "Each member's subnet and volume must be in its own zone."
  }
  assert {
    condition     = [for interface in aws_network_interface.member : one(interface.private_ips)] == ["10.80.0.10", "10.80.1.10", "10.80.2.10"]
    error_message = "The addresses must be fixed."
  }
  assert {
    condition     = aws_lb.this.internal && !anytrue([for subnet in aws_subnet.member : subnet.map_public_ip_on_launch])
    error_message = "Nothing may have a public address."
  }
  assert {
    condition     = alltrue([for group in aws_lb_target_group.this : group.health_check[0].path == "/readyz" && group.health_check[0].port == "2381"])
    error_message = "The load balancer must check /readyz."
  }
  assert {
    condition     = length(aws_lb_target_group_attachment.member) == 6
    error_message = "Every member must be a target of both listeners."
  }
  assert {
    condition     = alltrue([for instance in aws_instance.member : instance.metadata_options[0].http_tokens == "required" && instance.root_block_device[0].encrypted])
    error_message = "Instances must require IMDSv2 and have encrypted root volumes."
  }
  assert {
    condition     = aws_kms_key.this.enable_key_rotation && alltrue([for volume in aws_ebs_volume.data : volume.encrypted && volume.kms_key_id == aws_kms_key.this.arn])
    error_message = "The data volumes must use the cluster's KMS key."
  }
  assert {
    condition     = toset([for rule in aws_vpc_security_group_ingress_rule.outside : "${rule.cidr_ipv4} ${rule.to_port}"]) == toset(["10.1.0.0/16 2379", "10.1.0.0/16 8080"])
    error_message = "Clients may reach only the client and FHIR ports."
  }
  assert {
    condition     = alltrue([for instance in aws_instance.member : length(instance.user_data) < 16384])
    error_message = "User data is limited to 16 KiB."
  }
  assert {
    condition = alltrue(flatten([for policy in aws_iam_role_policy.member : [
      for statement in jsondecode(policy.policy).Statement : [
        for action in statement.Action : !strcontains(action, "*") && !strcontains(action, "Delete") && (startswith(action, "ssm") || !contains(statement.Resource, "*"))
      ] if statement.Effect == "Allow"
    ]]))
    error_message = "A member may be allowed no wildcard and no deletion."
  }
  assert {
    condition     = aws_s3_bucket.backup.object_lock_enabled && aws_s3_bucket_public_access_block.backup.restrict_public_buckets
    error_message = "The bucket must be private and have Object Lock."
  }
  assert {
    condition = anytrue([for statement in jsondecode(aws_s3_bucket_policy.backup.policy).Statement :
      statement.Effect == "Deny" && contains(statement.Action, "s3:DeleteObjectVersion") && contains(statement.Resource, "arn:aws:s3:::backups/*")
    ])
    error_message = "The bucket itself must deny deletion to the members."
  }
  assert {
    condition     = alltrue([for instance in aws_instance.member : strcontains(instance.user_data, "MAY_FORMAT='false'") && strcontains(instance.user_data, "\"initial-cluster-state\": \"existing\"")])
    error_message = "By default no instance may format a disk or found a cluster."
  }
}

run "shutdown" {
  command = plan

  assert {
    condition = alltrue([for group in aws_lb_target_group.this :
      group.health_check[0].interval * group.health_check[0].unhealthy_threshold < tonumber(trimsuffix(local.settings["shutdown-delay"], "s")) &&
      !group.target_health_state[0].enable_unhealthy_connection_termination
    ])
    error_message = "A stopping member must outlast the health checks, and keep its connections."
  }
}

run "storage_members" {
  command = plan
  variables {
    vpc_cidr              = "10.80.0.0/24"
    storage_members       = ["s1", "s2", "s4", "s30"]
    storage_disk          = { size = 4000 }
    storage_instance_type = "r7i.2xlarge"
    bootstrap             = true
  }

  assert {
    condition = [for name in ["s1", "s2", "s4", "s30"] : "${aws_ebs_volume.data[name].availability_zone} ${one(aws_network_interface.member[name].private_ips)}"] == [
      "eu-west-2a 10.80.0.196", "eu-west-2b 10.80.0.212", "eu-west-2a 10.80.0.197", "eu-west-2c 10.80.0.237",
    ]
    error_message = "A storage member's zone and address must follow from its name, even in the smallest VPC."
  }
  assert {
    condition     = [for name in ["n1", "s1"] : "${aws_ebs_volume.data[name].size} ${aws_instance.member[name].instance_type}"] == ["200 m7i.xlarge", "4000 r7i.2xlarge"]
    error_message = "Storage members must have their own disks and instance type."
  }
  assert {
    condition     = local.configuration.s1["initial-cluster-state"] == "existing" && !strcontains(local.configuration.n1["initial-cluster"], "s1=")
    error_message = "A storage member must never found the cluster."
  }
  assert {
    condition     = length(aws_lb_target_group_attachment.member) == 6 && length(local.voter_subnets) == 3
    error_message = "The load balancer must use only the voters and their subnets."
  }
}

run "sse_kms" {
  command = plan
  variables {
    backup_kms_key = "arn:aws:kms:eu-west-2:222222222222:key/backups"
  }

  assert {
    condition = alltrue([for policy in aws_iam_role_policy.member : anytrue([
      for statement in jsondecode(policy.policy).Statement :
      statement.Action == ["kms:GenerateDataKey", "kms:Decrypt"] && statement.Condition.StringEquals["kms:ViaService"] == "s3.eu-west-2.amazonaws.com"
      if contains(statement.Resource, var.backup_kms_key)
    ])]) && length(jsondecode(output.backup_key_statements)[0].Principal.AWS) == 3
    error_message = "Members must be able to write and read with the bucket's key, through S3 only."
  }
  assert {
    condition = alltrue([for name, policy in aws_iam_policy.backup : { prune = ["kms:Decrypt"], recovery = ["kms:GenerateDataKey", "kms:Decrypt"] }[name] == flatten([
      for statement in jsondecode(policy.policy).Statement : statement.Action if contains(statement.Resource, var.backup_kms_key)
    ])])
    error_message = "Recovery and pruning must be able to decrypt, recovery to encrypt its pins, and nothing more."
  }
  assert {
    condition     = length(aws_s3_bucket_server_side_encryption_configuration.backup) == 1 && !strcontains(aws_s3_bucket_policy.backup.policy, "\"kms:")
    error_message = "The key must be the bucket's default, and the bucket's policy must have no KMS action."
  }
}

run "restore" {
  command = plan
  variables {
    restore_from = { bucket = "old-backups", kms_key = "arn:aws:kms:eu-west-2:222222222222:key/old" }
  }

  assert {
    condition = alltrue([
      for statements in [
        jsondecode(aws_iam_role_policy.recovery["recovery"].policy).Statement, jsondecode(aws_vpc_endpoint.s3.policy).Statement,
        jsondecode(output.restore.bucket_statements),
      ] :
      anytrue([for statement in statements : contains(statement.Action, "s3:GetObjectVersion") && contains(statement.Resource, "arn:aws:s3:::old-backups/cluster-1/*")]) &&
      anytrue([for statement in statements : contains(statement.Action, "s3:ListBucketVersions") && contains(statement.Resource, "arn:aws:s3:::old-backups")]) &&
      alltrue([for statement in statements : can(regex("^(s3:(Get|List)[A-Za-z]+,?)+$", join(",", statement.Action))) || join(",", statement.Action, statement.Resource) == "s3:PutObject,arn:aws:s3:::old-backups/cluster-1/pins/*" if strcontains(join(",", statement.Resource), "old-backups")])
    ])
    error_message = "The role, the endpoint and the bucket must all allow reading and pinning the other deployment's backups, and nothing more."
  }
  assert {
    condition = anytrue([for statement in jsondecode(aws_iam_role_policy.recovery["recovery"].policy).Statement :
      contains(statement.Action, "kms:Decrypt") && contains(statement.Resource, var.restore_from.kms_key)
    ])
    error_message = "The recovery host must be able to use the bucket's key."
  }
  assert {
    condition     = !anytrue([for policy in aws_iam_role_policy.member : strcontains(policy.policy, "old-backups")])
    error_message = "Members must have no access to the other bucket."
  }
  assert {
    condition     = aws_vpc_security_group_ingress_rule.flow["recovery-client"].to_port == 2379 && !strcontains(aws_instance.recovery["recovery"].user_data, "systemctl")
    error_message = "The recovery host must reach the members, and run no member itself."
  }
}

run "documents" {
  command = plan
  variables {
    document_bucket = "letters"
    restore_from    = { bucket = "old-backups" }
  }

  assert {
    condition = alltrue([
      for policy in [aws_iam_role_policy.member["n1"].policy, aws_iam_role_policy.recovery["recovery"].policy, aws_vpc_endpoint.s3.policy] :
      anytrue([for statement in jsondecode(policy).Statement :
        statement.Effect == "Allow" && contains(statement.Action, "s3:PutObject") && contains(statement.Resource, "arn:aws:s3:::letters/live/*")
      ])
    ]) && output.document_bucket == "s3://letters/live?region=eu-west-2"
    error_message = "The members, the recovery host and the endpoint must all admit the document bucket."
  }
  assert {
    condition = alltrue([
      for policy in [aws_iam_role_policy.member["n1"].policy, aws_iam_role_policy.recovery["recovery"].policy, aws_vpc_endpoint.s3.policy] :
      [for sids in [compact([for statement in jsondecode(policy).Statement : try(statement.Sid, "")])] : length(sids) == length(distinct(sids))][0]
    ])
    error_message = "AWS refuses a policy that has a Sid twice."
  }
}

run "backup_readers" {
  command = plan
  variables { backup_readers = ["arn:aws:iam::333333333333:role/spine-2-recovery-host"] }

  assert {
    condition = toset(flatten([
      for statement in jsondecode(aws_s3_bucket_policy.backup.policy).Statement : statement.Action if strcontains(jsonencode(statement.Principal), "333333333333")
    ])) == toset(flatten(local.backup_policies.recovery.Statement[*].Action))
    error_message = "A reader must get exactly the policy `recovery`, from any VPC."
  }
}

run "one_new_disk" {
  command = plan
  variables { new_disk = "n2" }

  assert {
    condition     = [for instance in aws_instance.member : strcontains(instance.user_data, "MAY_FORMAT='true'")] == [false, true, false]
    error_message = "Only the named member may format its disk."
  }
}

run "same_account" {
  command = plan
  override_data {
    target = data.aws_caller_identity.backup
    values = { account_id = "111111111111" }
  }
  expect_failures = [aws_s3_bucket.backup]
}

run "other_region" {
  command = plan
  override_data {
    target = data.aws_region.backup
    values = { region = "eu-west-1" }
  }
  expect_failures = [aws_s3_bucket.backup]
}

run "bad_values" {
  command = plan
  variables {
    zones        = ["eu-west-2a", "eu-west-2a", "eu-west-2b"]
    vpc_cidr     = "203.0.113.0/24"
    client_cidrs = ["0.0.0.0/0"]
    packages     = { "it's.deb" = "1234" }
    new_disk     = "n4"
    settings     = { initial-cluster-state = "new" }

    storage_members = ["s31"]
    backup_readers  = ["*"]
    restore_from    = { bucket = "old-backups", prefix = "*" }
  }
  expect_failures = [
    var.zones, var.vpc_cidr, var.client_cidrs, var.packages, var.new_disk, var.settings, var.storage_members,
    var.backup_readers, var.restore_from,
  ]
}
