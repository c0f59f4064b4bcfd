variable "name" {
  description = "Prefix of all resource names. Part of the cluster's identity."
  type        = string
  default     = "spine"

  validation {
    condition     = can(regex("^[a-z]([a-z0-9-]{0,22}[a-z0-9])?$", var.name))
    error_message = "name must start with a letter and have at most 24 lower-case letters, digits and hyphens."
  }
}

variable "zones" {
  description = "The availability zones of the members n1, n2 and n3."
  type        = list(string)

  validation {
    condition     = length(var.zones) == 3 && length(distinct(var.zones)) == 3
    error_message = "zones must list three different availability zones."
  }
  validation {
    condition     = alltrue([for zone in var.zones : can(regex("^[a-z]+(-[a-z]+)+-[0-9]+[a-z]$", zone))])
    error_message = "zones must be names such as eu-west-2a."
  }
}

variable "vpc_cidr" {
  description = "The address range of the new VPC. The members' addresses derive from it."
  type        = string
  default     = "10.80.0.0/22"

  validation {
    condition     = can(cidrnetmask(var.vpc_cidr)) && can(regex("^(10|172\\.(1[6-9]|2[0-9]|3[01])|192\\.168)\\..*/(1[6-9]|2[0-4])$", var.vpc_cidr))
    error_message = "vpc_cidr must be a private IPv4 range from /16 to /24."
  }
}

variable "client_cidrs" {
  description = "Ranges that may use the client and FHIR ports. Leave it empty until authentication is on."
  type        = set(string)
  default     = []

  validation {
    condition     = alltrue([for cidr in var.client_cidrs : can(cidrnetmask(cidr)) && !endswith(cidr, "/0")])
    error_message = "client_cidrs must be IPv4 ranges, and not /0."
  }
}

variable "monitoring_cidrs" {
  description = "Ranges that may read the metrics port, 2381."
  type        = set(string)
  default     = []

  validation {
    condition     = alltrue([for cidr in var.monitoring_cidrs : can(cidrnetmask(cidr)) && !endswith(cidr, "/0")])
    error_message = "monitoring_cidrs must be IPv4 ranges, and not /0."
  }
}

variable "ami" {
  description = "A Debian 12 or 13 image with cloud-init and the AWS CLI."
  type        = string
}

variable "instance_type" {
  description = "A Nitro instance type."
  type        = string
  default     = "m7i.xlarge"
}

variable "disk" {
  description = "Each member's gp3 data volume: GiB, IOPS and MiB/s."
  type        = object({ size = optional(number, 200), iops = optional(number, 6000), throughput = optional(number, 250) })
  default     = {}
}

variable "storage_members" {
  description = "Members that hold created keyspaces and do not vote. s1, s2 and s3 are in the three zones, s4 in the first, and so on."
  type        = set(string)
  default     = []

  validation {
    condition     = alltrue([for name in var.storage_members : can(regex("^s([1-9]|[12][0-9]|30)$", name))])
    error_message = "storage_members must be names from s1 to s30."
  }
}

variable "storage_instance_type" {
  description = "The storage members' instance type, if it differs from instance_type."
  type        = string
  default     = null
}

variable "storage_disk" {
  description = "The storage members' data volumes, if they differ from disk."
  type        = object({ size = optional(number, 200), iops = optional(number, 6000), throughput = optional(number, 250) })
  default     = null
}

variable "package_bucket" {
  description = "An existing bucket in this region that holds the packages."
  type        = string

  validation {
    condition     = can(regex("^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$", var.package_bucket))
    error_message = "package_bucket must be the name of a bucket."
  }
}

variable "packages" {
  description = "SHA-256 by object key, for spine-record-store and every other Debian package that the image lacks."
  type        = map(string)

  validation {
    condition = length(var.packages) > 0 && alltrue([
      for key, digest in var.packages : can(regex("^[A-Za-z0-9_.+~/-]+\\.deb$", key)) && can(regex("^[0-9a-f]{64}$", digest))
    ])
    error_message = "packages must map at least one key that ends in .deb to its SHA-256, in lower-case hexadecimal."
  }
}

variable "bootstrap" {
  description = "Let new instances format blank disks and found a cluster. Set it for the first apply only."
  type        = bool
  default     = false
}

variable "new_disk" {
  description = "The members, separated by commas, whose next instance may format a blank disk: new ones, or after a volume was lost."
  type        = string
  default     = null

  validation {
    condition     = var.new_disk == null ? true : can(regex("^((n[1-3]|s[1-9][0-9]?)(,|$))+$", var.new_disk))
    error_message = "new_disk must name members, such as n2 or s1,s2,s3."
  }
}

variable "settings" {
  description = "More keys for spined.yaml. They are stored in the state and in user data, so they must not be secret."
  type        = map(string)
  default     = {}

  validation {
    condition = !anytrue([
      for key in keys(var.settings) :
      can(regex("^(name|zone|data-dir|initial-.*|(listen|advertise)-.*|(peer-)?(cert|key)-file|peer-(trusted-ca-file|client-cert-auth)|encryption-key-(file|command))$", key))
    ])
    error_message = "settings cannot change the member's identity, addresses, certificates or encryption key."
  }
}

variable "backup_bucket" {
  description = "The name of the Object Lock bucket to create in the backup account."
  type        = string

  validation {
    condition     = can(regex("^[a-z0-9][a-z0-9-]{1,61}[a-z0-9]$", var.backup_bucket))
    error_message = "backup_bucket must be a bucket name without dots."
  }
}

variable "backup_prefix" {
  description = "This cluster's prefix in the bucket. A restored cluster needs another."
  type        = string
  default     = "cluster-1"

  validation {
    condition     = can(regex("^[a-z0-9][a-z0-9_-]*$", var.backup_prefix))
    error_message = "backup_prefix must consist of lower-case letters, digits, hyphens and underscores."
  }
}

variable "backup_kms_key" {
  description = "The ARN of a KMS key of the backup account, in this region, for SSE-KMS on the bucket. Its policy needs the output backup_key_statements."
  type        = string
  default     = null

  validation {
    condition     = var.backup_kms_key == null || can(regex("^arn:[a-z-]+:kms:[a-z0-9-]+:[0-9]{12}:key/[a-z0-9-]+$", var.backup_kms_key))
    error_message = "backup_kms_key must be the ARN of a key, not an alias."
  }
}

variable "backup_lock_days_max" {
  description = "The longest lock that a member may set. Must exceed --keep plus twice --full-every."
  type        = number
  default     = 400

  validation {
    condition     = var.backup_lock_days_max >= 1
    error_message = "backup_lock_days_max must be at least 1."
  }
}

variable "backup_readers" {
  description = "Roles of other accounts that may read this cluster's backups, such as another deployment's recovery host."
  type        = set(string)
  default     = []

  validation {
    condition     = alltrue([for arn in var.backup_readers : can(regex("^arn:[a-z-]+:iam::[0-9]{12}:role/[A-Za-z0-9+=,.@_/-]+$", arn))])
    error_message = "backup_readers must be the ARNs of roles."
  }
}

variable "document_bucket" {
  description = "The name of a bucket to create for large documents. Without one, their content stays in the records."
  type        = string
  default     = null

  validation {
    condition     = var.document_bucket == null || can(regex("^[a-z0-9][a-z0-9-]{1,61}[a-z0-9]$", var.document_bucket))
    error_message = "document_bucket must be a bucket name without dots."
  }
}

variable "restore_from" {
  description = "Another deployment's backups in this region: adds a recovery host with a disk of disk_size GiB. kms_key is the ARN of the bucket's SSE-KMS key, if it has one."
  type        = object({ bucket = string, prefix = optional(string, "cluster-1"), kms_key = optional(string), disk_size = optional(number, 200) })
  default     = null

  validation {
    condition = var.restore_from == null ? true : (
      can(regex("^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$", var.restore_from.bucket)) &&
      can(regex("^[A-Za-z0-9_.-]+(/[A-Za-z0-9_.-]+)*$", var.restore_from.prefix)) &&
      (var.restore_from.kms_key == null || can(regex("^arn:[a-z-]+:kms:[a-z0-9-]+:[0-9]{12}:key/[a-z0-9-]+$", var.restore_from.kms_key)))
    )
    error_message = "restore_from needs a bucket's name and a prefix without wildcards; kms_key must be the ARN of a key, not an alias."
  }
}
