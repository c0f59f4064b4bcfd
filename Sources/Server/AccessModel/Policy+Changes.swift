import Primitives
import RecordModel

/// A request of etcd's Auth service, or of `spine.v1.Access`, that changes the policy.
package enum PolicyChange: Hashable, Sendable {
    case enable(tokenKey: Bytes)
    case disable
    /// - Parameter passwordHash: nil for a user with a client certificate only.
    case addUser(String, passwordHash: Bytes?)
    case deleteUser(String)
    case changePassword(String, passwordHash: Bytes)
    /// Ends a user's tokens, and refuses their password and certificates. For `jwt:SUBJECT`, it refuses that
    /// subject's bearer tokens.
    case lockUser(String)
    case unlockUser(String)
    case grantRole(user: String, role: String)
    case revokeRole(user: String, role: String)
    case addRole(String)
    case deleteRole(String)
    case grantPermission(role: String, Permission)
    case revokePermission(role: String, KeyspaceID, key: Bytes, rangeEnd: Bytes)
    /// The empty actor is the default; nil limits remove the entry.
    case setLimits(actor: String, TenantLimits?)
    case setAuditing(KeyspaceID, reads: Bool, writes: Bool)
    case setAuditBytesKept(UInt64)
    case setAuditGroups(UInt32)
    case setAuditDurable(Bool)
    case setTwoPersonRule(isEnabled: Bool)
    case setRecordPolicy(isEnforced: Bool)
    /// A nil key removes the approver.
    case setApprover(String, key: String?)
    /// Takes users and roles from a backup, and enables authentication.
    ///
    /// - Parameter rootPasswordHash: nil keeps the current `root`, which requires authentication to be on.
    case restore(Policy, rootPasswordHash: Bytes?, tokenKey: Bytes)

    /// False if no member can serve a request differently because of it before a login.
    package var mustReachAllMembers: Bool {
        switch self {
        case .addUser, .addRole, .setAuditBytesKept: false
        default: true
        }
    }
}

/// The cases up to `invalidManagement` are etcd's.
package enum PolicyRefusal: Error, Hashable, Sendable {
    case rootUserMissing, rootRoleMissing
    case userExists, userEmpty, userNotFound
    case roleExists, roleEmpty, roleNotFound, roleNotGranted, permissionNotGranted
    case invalidManagement
    case invalid(String)
}

extension Policy {
    package static let auditBytesKeptRange: ClosedRange<UInt64> = 64 << 10...64 << 30
    /// So many names fill at most a tenth of the policy, which leaves room for other changes.
    package static let lockedSubjectsMax: Int = 200
    private static let root = BuiltInRole.root.rawValue

    /// Follows etcd's `auth/store.go`.
    package mutating func apply(_ change: PolicyChange) throws(PolicyRefusal) {
        var next = self
        if raisesRevision(change) { next.revision += 1 }
        try next.perform(change)
        guard next.encoded.count <= Self.encodedBytesMax else {
            throw .invalid("users and roles would take more than \(Self.encodedBytesMax) bytes")
        }
        self = next
    }

    /// As in etcd, whose clients see the revision in AuthStatus.
    private func raisesRevision(_ change: PolicyChange) -> Bool {
        switch change {
        case .enable: false
        case .disable: isEnabled
        case .grantRole(let user, let role): users[user]?.roles.contains(role) != true
        default: true
        }
    }

    private mutating func perform(_ change: PolicyChange) throws(PolicyRefusal) {
        switch change {
        case .enable(let key): try enable(key)
        case .disable: (isEnabled, tokenKey) = (false, [])
        case .addUser(let name, let hash):
            guard !name.isEmpty else { throw .userEmpty }
            try Self.check(name: name)
            guard users[name] == nil else { throw .userExists }
            var user = User()
            (user.passwordHash, user.usesCertificateOnly) = (hash ?? [], hash == nil)
            user.generation = revision
            users[name] = user
        case .deleteUser(let name):
            if isEnabled, name == Self.rootUser { throw .invalidManagement }
            guard users.removeValue(forKey: name) != nil else { throw .userNotFound }
            limits[name] = nil
        case .changePassword(let name, let hash):
            guard var user = users[name] else { throw .userNotFound }
            guard !user.usesCertificateOnly, !Self.isTokenSubject(name) else {
                throw .invalid("the user was added without a password, and cannot be given one")
            }
            (user.passwordHash, user.isLocked, user.generation) = (hash, false, revision)
            users[name] = user
        case .lockUser(let name): try lock(name)
        case .unlockUser(let name):
            guard users[name] != nil else { throw .userNotFound }
            if Self.isTokenSubject(name) {
                users[name] = nil
            } else {
                users[name]?.isLocked = false
            }
        case .grantRole(let user, let role):
            guard users[user] != nil else { throw .userNotFound }
            guard roles[role] != nil || BuiltInRole(rawValue: role) != nil else {
                throw .roleNotFound
            }
            users[user]?.roles.insert(role)
        case .revokeRole(let user, let role):
            if isEnabled, user == Self.rootUser, role == Self.root { throw .invalidManagement }
            guard users[user] != nil else { throw .userNotFound }
            guard users[user]?.roles.remove(role) != nil else { throw .roleNotGranted }
        case .addRole(let name):
            guard !name.isEmpty else { throw .roleEmpty }
            try Self.check(name: name)
            try Self.refuseBuiltIn(name)
            guard roles[name] == nil else { throw .roleExists }
            roles[name] = []
        case .deleteRole(let name):
            if isEnabled, name == Self.root { throw .invalidManagement }
            try Self.refuseBuiltIn(name)
            guard roles.removeValue(forKey: name) != nil else { throw .roleNotFound }
            for user in users.keys { users[user]?.roles.remove(name) }
        case .grantPermission(let role, let permission): try grant(permission, to: role)
        case .revokePermission(let role, let keyspace, let key, let rangeEnd):
            try Self.refuseBuiltIn(role)
            guard let granted = roles[role] else { throw .roleNotFound }
            let kept = granted.filter {
                ($0.keyspace, $0.key, $0.rangeEnd) != (keyspace, key, rangeEnd)
            }
            guard kept.count < granted.count else { throw .permissionNotGranted }
            roles[role] = kept
        case .setLimits(let actor, let new):
            guard actor.isEmpty || actor.utf8.starts(with: "jwt:".utf8) || users[actor] != nil
            else {
                throw .userNotFound
            }
            limits[actor] = new
        case .setAuditing(let keyspace, let reads, let writes):
            auditedReads = auditedReads.subtracting([keyspace]).union(reads ? [keyspace] : [])
            auditedWrites = auditedWrites.subtracting([keyspace]).union(writes ? [keyspace] : [])
            unauditedBases.remove(keyspace)
            if keyspace.isFHIR, !reads, !writes { unauditedBases.insert(keyspace) }
        case .setAuditBytesKept(let bytes):
            guard Self.auditBytesKeptRange ~= bytes else {
                throw .invalid("the audit log's size must be from 64 KiB to 64 GiB")
            }
            auditBytesKept = bytes
        case .setAuditGroups(let count):
            guard count <= KeyspaceID.auditGroupsMax else {
                throw .invalid("the audit log can have at most \(KeyspaceID.auditGroupsMax) groups")
            }
            auditGroups = count
        case .setAuditDurable(let isOn): isAuditDurable = isOn
        case .setTwoPersonRule(let isOn):
            guard !isOn || isEnabled else {
                throw .invalid("the two-person rule needs authentication: enable that first")
            }
            twoPerson.isEnabled = isOn
            try twoPerson.check()
        case .setRecordPolicy(let isOn):
            guard isEnabled else {
                throw .invalid("the record policy needs authentication: enable that first")
            }
            recordPolicy = isOn
        case .setApprover(let name, let key):
            try Self.check(name: name)
            try twoPerson.setApprover(name, key: key)
        case .restore(let backup, let hash, let key):
            try restore(backup.withoutCredentials, rootPasswordHash: hash)
            try enable(key)
        }
    }

    /// Whether the name is that of a FHIR bearer token's actor. Such a user exists only while it is locked.
    package static func isTokenSubject(_ name: String) -> Bool {
        name.utf8.starts(with: "jwt:".utf8)
    }

    private mutating func lock(_ name: String) throws(PolicyRefusal) {
        guard isEnabled else {
            throw .invalid("authentication is off, so a lock would keep nobody out")
        }
        // One administrator must remain, who can undo a lock.
        guard name != Self.rootUser else {
            throw .invalid(
                "root cannot be locked: change its password, or restore into a new cluster")
        }
        if Self.isTokenSubject(name) { return try lock(subject: name) }
        guard var user = users[name] else { throw .userNotFound }
        // The password's hash stays, so that an administrator can undo a malicious lock.
        (user.isLocked, user.generation) = (true, revision)
        users[name] = user
    }

    package var lockedSubjects: [String] { users.keys.filter(Self.isTokenSubject).sorted() }

    /// A restore also calls this on a backup's policy.
    package mutating func lock(subject name: String) throws(PolicyRefusal) {
        try Self.check(subject: name)
        guard users[name] != nil || lockedSubjects.count < Self.lockedSubjectsMax else {
            throw .invalid(
                "at most \(Self.lockedSubjectsMax) users of tokens can be locked; unlock some, or disable this one at the identity provider"
            )
        }
        var user = User()
        (user.usesCertificateOnly, user.isLocked, user.generation) = (true, true, revision)
        users[name] = user
    }

    private static func check(subject name: String) throws(PolicyRefusal) {
        guard 5...512 ~= name.utf8.count, isTokenSubject(name),
            name.unicodeScalars.allSatisfy({ $0.properties.generalCategory != .control })
        else {
            throw .invalid(
                "a token's user is jwt:SUBJECT, in at most 512 bytes without control characters")
        }
    }

    private mutating func enable(_ key: Bytes) throws(PolicyRefusal) {
        if isEnabled { return }
        guard let user = users[Self.rootUser] else { throw .rootUserMissing }
        guard user.roles.contains(Self.root) else { throw .rootRoleMissing }
        // A member of release 0.5.0 enforces the record policy only if it is stored.
        (isEnabled, tokenKey, recordPolicy) = (true, key, recordPolicy ?? true)
    }

    private mutating func grant(_ permission: Permission, to role: String) throws(PolicyRefusal) {
        try Self.refuseBuiltIn(role)
        guard var granted = roles[role] else { throw .roleNotFound }
        // etcd's `isValidPermissionRange`. In older etcd, a range from the empty key permits nothing.
        guard !permission.key.isEmpty, !KeySet([permission.range]).isEmpty else {
            throw .invalidManagement
        }
        let same = granted.firstIndex {
            ($0.keyspace, $0.key, $0.rangeEnd)
                == (permission.keyspace, permission.key, permission.rangeEnd)
        }
        if let same {
            granted[same] = permission
        } else {
            let after = granted.firstIndex { permission.key.lexicographicallyPrecedes($0.key) }
            granted.insert(permission, at: after ?? granted.endIndex)
        }
        roles[role] = granted
    }

    /// What this cluster already has takes precedence, and neither auditing nor the record policy is reduced.
    private mutating func restore(_ backup: Policy, rootPasswordHash: Bytes?) throws(PolicyRefusal)
    {
        guard isEnabled == (rootPasswordHash == nil) else {
            throw .invalid(
                isEnabled
                    ? "authentication is already on here, so a restore cannot set root's password"
                    : "restoring users needs a new password for root")
        }
        for name in backup.users.keys {
            if Self.isTokenSubject(name) {
                try Self.check(subject: name)
            } else {
                try Self.check(name: name)
            }
        }
        for name in backup.roles.keys { try Self.check(name: name) }
        for name in backup.roles.keys { try Self.refuseBuiltIn(name) }
        // Anybody could have added users to a cluster without authentication.
        if !isEnabled { self = withoutCredentials }
        for (name, var user) in backup.users where users[name] == nil {
            user.generation = revision
            users[name] = user
        }
        // A role of this name may be granted to a user who can log in.
        let granted = Set(users.values.filter { !$0.isLocked }.flatMap(\.roles))
        roles.merge(backup.roles.filter { !granted.contains($0.key) }) { own, _ in own }
        limits.merge(backup.limits.filter { !isEnabled || users[$0.key]?.isLocked == true }) {
            own, _ in own
        }
        let own: Policy = self
        for keyspace in backup.auditedReads.union(backup.auditedWrites).union(backup.unauditedBases)
        {
            // A new cluster's default is no choice of its operator.
            let counts: Bool = own.isEnabled || own.hasAuditSetting(keyspace)
            try perform(
                .setAuditing(
                    keyspace,
                    reads: backup.auditsReads(of: keyspace)
                        || counts && own.auditsReads(of: keyspace),
                    writes: backup.auditsWrites(of: keyspace)
                        || counts && own.auditsWrites(of: keyspace)))
        }
        auditGroups = max(auditGroups, backup.auditGroups)
        isAuditDurable = isAuditDurable || backup.isAuditDurable
        if backup.recordPolicy == true || !isEnabled { recordPolicy = backup.recordPolicy }
        auditBytesKept = max(
            auditBytesKept, min(backup.auditBytesKept, Self.auditBytesKeptRange.upperBound))
        guard let rootPasswordHash else { return }
        var root = User()
        (root.passwordHash, root.generation, root.roles) = (rootPasswordHash, revision, [Self.root])
        users[Self.rootUser] = root
    }

    /// A script written for etcd that adds a role `operator` must not hand out that role's duties.
    private static func refuseBuiltIn(_ role: String) throws(PolicyRefusal) {
        guard role != root, BuiltInRole(rawValue: role) != nil else { return }
        throw .invalid("role \(role) is built in and cannot be added, changed or deleted")
    }

    /// The prefix `jwt:` marks the actors of FHIR bearer tokens.
    private static func check(name: String) throws(PolicyRefusal) {
        guard 1...nameBytesMax ~= name.utf8.count, !name.utf8.starts(with: "jwt:".utf8),
            name.unicodeScalars.allSatisfy({ $0.properties.generalCategory != .control })
        else {
            throw .invalid(
                "a name has 1 to \(nameBytesMax) bytes, no control characters, and does not start with jwt:"
            )
        }
    }
}
