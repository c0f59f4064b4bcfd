import Primitives
import RecordModel

/// etcd's `authpb.Permission`, in one keyspace.
package struct Permission: Hashable, Sendable {
    /// With etcd's numbers.
    package enum Kind: UInt8, Sendable, CaseIterable {
        case read, write, readWrite
    }

    package var keyspace: KeyspaceID
    package var kind: Kind
    package var key: Bytes
    package var rangeEnd: Bytes

    package init(keyspace: KeyspaceID, kind: Kind, key: Bytes, rangeEnd: Bytes) {
        self.keyspace = keyspace
        self.kind = kind
        self.key = key
        self.rangeEnd = rangeEnd
    }

    package var range: KeyRange { KeyRange(key: key, rangeEnd: rangeEnd) }
}

/// What one user may ask of each member. Zero is unlimited.
package struct TenantLimits: Hashable, Sendable {
    package var requestsPerSecond: UInt64
    /// Watchers and feeds.
    package var watches: UInt64
    /// Of the requests that have no response yet.
    package var bytesInFlight: UInt64

    package init(requestsPerSecond: UInt64 = 0, watches: UInt64 = 0, bytesInFlight: UInt64 = 0) {
        self.requestsPerSecond = requestsPerSecond
        self.watches = watches
        self.bytesInFlight = bytesInFlight
    }

    package static let none = TenantLimits()
}

package struct User: Hashable, Sendable {
    /// Empty if the user has no password.
    package var passwordHash: Bytes = []
    /// etcd's `no_password`: the user has a client certificate instead.
    package var usesCertificateOnly = false
    /// Set by a restore or by `PolicyChange.lockUser`. Neither a password nor a certificate is accepted.
    package var isLocked = false
    /// The policy revision at which the credentials last changed. A token is valid only for one generation.
    package var generation: UInt64 = 0
    package var roles: Set<String> = []

    package init() {}
}

/// Users, roles and all other settings of access control. One record in group 0 holds it
/// (docs/formats/access.md).
package struct Policy: Hashable, Sendable {
    package static let rootUser = "root"
    package static let nameBytesMax = 128
    package static let encodedBytesMax = 1 << 20

    /// etcd's auth revision, which every change raises.
    package var revision: UInt64 = 1
    package var isEnabled = false
    /// The HMAC key of tokens. Empty while authentication is off, and new each time it is enabled.
    package var tokenKey: Bytes = []
    package var users: [String: User] = [:]
    /// Each role's permissions, ordered by key. Built-in roles are absent, except for `root` once it is added.
    package var roles: [String: [Permission]] = [:]
    /// By actor. The empty name holds the default.
    package var limits: [String: TenantLimits] = [:]
    /// These three hold the stored settings. Ask `auditsReads` and `auditsWrites`, which add the default.
    package var auditedReads: Set<KeyspaceID> = []
    package var auditedWrites: Set<KeyspaceID> = []
    /// The FHIR bases whose auditing an operator has turned off. It needs cluster level 6.
    package var unauditedBases: Set<KeyspaceID> = []
    /// The size above which the oldest blocks of the audit log leave the cluster.
    package var auditBytesKept: UInt64 = 256 << 20
    /// How many groups take the entries of reads and writes; 0 for keyspace `system`.
    package var auditGroups: UInt32 = 0
    /// An audited read or write responds only once its entry is durable.
    package var isAuditDurable = false
    package var twoPerson = TwoPersonRule()
    /// Whether the record policy is enforced (docs/reference/record-policy.md). nil acts as true.
    package var recordPolicy: Bool?

    package init() {}

    package func limits(of actor: String) -> TenantLimits { limits[actor] ?? limits[""] ?? .none }

    package var enforcesRecordPolicy: Bool { isEnabled && recordPolicy != false }

    package func hasAuditSetting(_ keyspace: KeyspaceID) -> Bool {
        auditedReads.contains(keyspace) || auditedWrites.contains(keyspace)
            || unauditedBases.contains(keyspace)
    }

    /// A FHIR base without a setting is audited, with or without authentication.
    package func auditsReads(of keyspace: KeyspaceID) -> Bool {
        auditedReads.contains(keyspace) || keyspace.isFHIR && !hasAuditSetting(keyspace)
    }

    package func auditsWrites(of keyspace: KeyspaceID) -> Bool {
        auditedWrites.contains(keyspace) || keyspace.isFHIR && !hasAuditSetting(keyspace)
    }

    /// Only the names and permissions of one user's roles, which that user may read.
    package func restricted(to name: String?) -> Policy {
        var policy = Policy()
        (policy.isEnabled, policy.recordPolicy) = (isEnabled, recordPolicy)
        guard let name, let granted = users[name]?.roles else { return policy }
        // A recovery must know in advance that it will need an approval.
        policy.twoPerson.isEnabled = twoPerson.isEnabled
        policy.users[name, default: User()].roles = granted
        policy.roles = roles.filter { granted.contains($0.key) }
        return policy
    }

    /// For administrators and auditors. A password hash becomes one zero byte.
    package var withoutSecrets: Policy {
        var policy = self
        (policy.tokenKey, policy.recordPolicy) = ([], nil)
        for (name, user) in users where !user.passwordHash.isEmpty {
            policy.users[name]?.passwordHash = [0]
        }
        return policy
    }

    /// For backups. Approvers' keys are credentials too, which an attacker may have enrolled.
    package var withoutCredentials: Policy {
        var policy = self
        (policy.tokenKey, policy.twoPerson) = ([], TwoPersonRule())
        for name in users.keys {
            policy.users[name]?.passwordHash = []
            policy.users[name]?.isLocked = true
        }
        return policy
    }
}
