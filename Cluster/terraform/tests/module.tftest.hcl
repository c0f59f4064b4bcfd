# Both providers are mocked, so nothing here contacts AWS. Tests/Deployment/terraform_test.py runs this file.

mock_provider "aws" {
  mock_data "aws_region" { defaults = { region = "eu-west-2" } }
  mock_data "aws_partition" { defaults = { partition = "aws" } }
  mock_data "aws_caller_identity" { defaults = { account_id = "111111111111" } }
  mock_resource "aws_kms_key" { defaults = { arn = "arn:aws:kms:eu-west-2:111111111111:key/mock" } }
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
    condition     = local.settings["fhir-handling"] == "lenient"
    error_message = "A cluster that exists already must keep its FHIR handling."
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
  }
  expect_failures = [var.zones, var.vpc_cidr, var.client_cidrs, var.packages, var.new_disk, var.settings]
}
