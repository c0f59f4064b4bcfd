import Primitives
import RecordModel

/// docs/formats/access.md. Equal policies have equal encodings.
extension Policy {
    private static let version: UInt8 = 1
    private static let versionWithAuditGroups: UInt8 = 2
    private static let versionWithUnauditedBases: UInt8 = 3

    /// The record policy is stored as a role with an invalid name.
    private static func role(forRecordPolicy isOn: Bool) -> String {
        "jwt:record-policy=\(isOn ? "on" : "off")"
    }

    package var encoded: Bytes {
        var writer = ByteWriter()
        var version = auditGroups > 0 || isAuditDurable ? Self.versionWithAuditGroups : Self.version
        if !unauditedBases.isEmpty { version = Self.versionWithUnauditedBases }
        writer.write(version)
        writer.writeVarint(revision)
        writer.write(isEnabled)
        writer.writeLengthPrefixed(tokenKey)
        writer.writeNamed(users) { writer, user in
            writer.writeLengthPrefixed(user.passwordHash)
            writer.write(user.usesCertificateOnly)
            writer.write(user.isLocked)
            writer.writeVarint(user.generation)
            writer.writeList(user.roles.sorted()) { $0.writeString($1) }
        }
        var roles = roles
        if let recordPolicy { roles[Self.role(forRecordPolicy: recordPolicy)] = [] }
        writer.writeNamed(roles) { writer, permissions in
            writer.writeList(permissions) { writer, permission in
                writer.write(permission.keyspace.rawValue)
                permission.keyspace.writeName(to: &writer)
                writer.write(permission.kind.rawValue)
                writer.writeLengthPrefixed(permission.key)
                writer.writeLengthPrefixed(permission.rangeEnd)
            }
        }
        writer.writeNamed(limits) { writer, limits in
            writer.writeVarint(limits.requestsPerSecond)
            writer.writeVarint(limits.watches)
            writer.writeVarint(limits.bytesInFlight)
        }
        Self.write(auditedReads, into: &writer)
        Self.write(auditedWrites, into: &writer)
        writer.writeVarint(auditBytesKept)
        writer.write(twoPerson.isEnabled)
        writer.writeNamed(twoPerson.approvers) { $0.writeString($1) }
        writer.writeList(twoPerson.approvals) { writer, stored in
            writer.writeLengthPrefixed(stored.approval.encoded)
            writer.write(stored.isUsed)
        }
        if version >= Self.versionWithAuditGroups {
            writer.write(UInt8(auditGroups))
            writer.write(isAuditDurable)
        }
        if version >= Self.versionWithUnauditedBases { Self.write(unauditedBases, into: &writer) }
        return writer.bytes
    }

    private static func write(_ keyspaces: Set<KeyspaceID>, into writer: inout ByteWriter) {
        writer.writeList(keyspaces.sorted()) {
            $0.write($1.rawValue)
            $1.writeName(to: &$0)
        }
    }

    package init(decoding bytes: Bytes) throws(DecodingFailure) {
        self.init()
        var reader = ByteReader(bytes)
        let version = try reader.read(UInt8.self, "version")
        guard Self.version...Self.versionWithUnauditedBases ~= version else {
            throw .unsupportedVersion(UInt64(version))
        }
        revision = try reader.readVarint("revision")
        isEnabled = try reader.readBool("enabled")
        tokenKey = Bytes(try reader.readLengthPrefixed("tokenKey"))
        for _ in 0..<(try reader.readCount("users")) {
            let name = try reader.readString("user")
            var user = User()
            user.passwordHash = Bytes(try reader.readLengthPrefixed("passwordHash"))
            user.usesCertificateOnly = try reader.readBool("usesCertificateOnly")
            user.isLocked = try reader.readBool("locked")
            user.generation = try reader.readVarint("generation")
            user.roles = Set(try reader.readStrings("roles"))
            users[name] = user
        }
        for _ in 0..<(try reader.readCount("roles")) {
            let name = try reader.readString("role")
            var permissions: [Permission] = []
            for _ in 0..<(try reader.readCount("permissions")) {
                permissions.append(try Self.readPermission(&reader))
            }
            roles[name] = permissions
        }
        for isOn in [false, true]
        where roles.removeValue(forKey: Self.role(forRecordPolicy: isOn)) != nil {
            recordPolicy = isOn
        }
        for _ in 0..<(try reader.readCount("limits")) {
            let actor = try reader.readString("actor")
            limits[actor] = TenantLimits(
                requestsPerSecond: try reader.readVarint("requestsPerSecond"),
                watches: try reader.readVarint("watches"),
                bytesInFlight: try reader.readVarint("bytesInFlight"))
        }
        auditedReads = try Self.readKeyspaces(&reader)
        auditedWrites = try Self.readKeyspaces(&reader)
        auditBytesKept = try reader.readVarint("auditBytesKept")
        twoPerson.isEnabled = try reader.readBool("twoPerson")
        for _ in 0..<(try reader.readCount("approvers")) {
            let name = try reader.readString("approver")
            twoPerson.approvers[name] = try reader.readString("key")
        }
        for _ in 0..<(try reader.readCount("approvals")) {
            twoPerson.approvals.append(
                TwoPersonRule.Stored(
                    approval: try Approval(
                        decoding: Bytes(try reader.readLengthPrefixed("approval"))),
                    isUsed: try reader.readBool("used")))
        }
        if version >= Self.versionWithAuditGroups {
            let offset = reader.offset
            auditGroups = UInt32(try reader.read(UInt8.self, "auditGroups"))
            isAuditDurable = try reader.readBool("auditDurable")
            let hasBases: Bool = version >= Self.versionWithUnauditedBases
            if hasBases { unauditedBases = try Self.readKeyspaces(&reader) }
            guard auditGroups <= KeyspaceID.auditGroupsMax,
                hasBases ? !unauditedBases.isEmpty : auditGroups > 0 || isAuditDurable
            else {
                throw .invalid(field: "auditGroups", offset: offset)
            }
        }
        try reader.expectEnd()
    }

    private static func readPermission(_ reader: inout ByteReader) throws(DecodingFailure)
        -> Permission
    {
        let keyspace = try KeyspaceID(try reader.read(UInt32.self, "keyspace"), namedBy: &reader)
        let offset = reader.offset
        guard let kind = Permission.Kind(rawValue: try reader.read(UInt8.self, "kind")) else {
            throw .invalid(field: "kind", offset: offset)
        }
        return Permission(
            keyspace: keyspace, kind: kind, key: Bytes(try reader.readLengthPrefixed("key")),
            rangeEnd: Bytes(try reader.readLengthPrefixed("rangeEnd")))
    }

    private static func readKeyspaces(_ reader: inout ByteReader) throws(DecodingFailure) -> Set<
        KeyspaceID
    > {
        var keyspaces: Set<KeyspaceID> = []
        for _ in 0..<(try reader.readCount("keyspaces")) {
            keyspaces.insert(
                try KeyspaceID(try reader.read(UInt32.self, "keyspace"), namedBy: &reader))
        }
        return keyspaces
    }
}
