/// A right that is not tied to keys. Only built-in roles have duties (docs/security.md).
package enum Duty: Hashable, Sendable, CaseIterable {
    /// Read the status of backups and retention.
    case monitor
    /// Change members, zones, leaders, alarms and the cluster level.
    case operate
    /// See the keys at which shards begin. A restore compares them with the backup's.
    case listShards
    /// Start a recovery point, which the server seals to the configured recipients.
    case takeBackup
    /// Change the backup settings, copy out records, restore, and lock users out.
    case recover
    /// Read the audit log, the users and the roles.
    case audit
    /// Erase a FHIR resource with its history.
    case expunge
    /// Change users, roles, limits, retention, auditing and the two-person rule.
    case administer
}

package enum BuiltInRole: String, Sendable, CaseIterable {
    /// etcd's `root`: every duty and every key.
    case root
    case `operator`
    case backup
    case recovery
    case auditor
    case expunge

    package var duties: Set<Duty> {
        switch self {
        case .root: Set(Duty.allCases)
        case .operator: [.monitor, .operate, .listShards]
        case .backup: [.monitor, .takeBackup]
        case .recovery: [.monitor, .takeBackup, .recover, .listShards]
        case .auditor: [.monitor, .audit]
        case .expunge: [.expunge]
        }
    }
}
