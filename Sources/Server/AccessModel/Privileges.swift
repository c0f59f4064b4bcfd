import RecordModel

/// What a user's roles add up to.
package struct Privileges: Sendable {
    /// Password hashes, signing keys and the audit log (docs/formats/system-records.md).
    package static let secretSystemKeys = KeySet(
        ["audit/", "auth/", "backup/signing-key"].map { .prefix(Array($0.utf8)) })

    package private(set) var duties: Set<Duty> = []
    package private(set) var services = ServiceGrant()
    package private(set) var isUnderRecordPolicy = false
    private(set) var isRoot = false
    private var readable: [KeyspaceID: KeySet] = [:]
    private var writable: [KeyspaceID: KeySet] = [:]

    package init() {}

    package init(roles: Set<String>, in policy: Policy) {
        let builtIn = roles.compactMap(BuiltInRole.init)
        duties = Set(builtIn.flatMap(\.duties))
        isRoot = builtIn.contains(.root)
        services = ServiceGrant(names: roles)
        isUnderRecordPolicy = policy.enforcesRecordPolicy
        let permissions = roles.flatMap { policy.roles[$0] ?? [] }
        for (keyspace, granted) in Dictionary(grouping: permissions, by: \.keyspace) {
            readable[keyspace] = KeySet(granted.filter { $0.kind != .write }.map(\.range))
            writable[keyspace] = KeySet(granted.filter { $0.kind != .read }.map(\.range))
        }
    }

    package func readable(in keyspace: KeyspaceID) -> KeySet {
        isRoot ? .everything : readable[keyspace] ?? KeySet()
    }

    package func writable(in keyspace: KeyspaceID) -> KeySet {
        isRoot ? .everything : writable[keyspace] ?? KeySet()
    }

    package func hasPermissions(in keyspace: KeyspaceID) -> Bool {
        isRoot || readable[keyspace] != nil
    }

    package func denial(reading ranges: [KeyRange], in keyspace: KeyspaceID) -> AccessDenial? {
        guard ranges.allSatisfy(readable(in: keyspace).covers) else {
            return .permissionDenied(.read(keyspace))
        }
        let isSecret =
            keyspace == .system && ranges.contains(where: Self.secretSystemKeys.intersects)
        return isSecret ? .secretKeys : denial(needing: recordRight(reading: ranges, in: keyspace))
    }

    package func denial(of access: KeyAccess, in keyspace: KeyspaceID) -> AccessDenial? {
        guard access.writes.allSatisfy(writable(in: keyspace).covers)
        else { return .permissionDenied(.write(keyspace)) }
        guard hasPermissions(in: keyspace) else {
            return .permissionDenied(
                access.reads.isEmpty ? .anyPermission(keyspace) : .read(keyspace))
        }
        return access.reads.isEmpty ? nil : denial(reading: access.reads, in: keyspace)
    }
}
