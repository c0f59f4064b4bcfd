import Primitives

/// A set of keys with a policy and one Raft group, or one shard of a keyspace that has several.
///
/// The ID of a keyspace that an operator creates is a hash of its name. Permissions and backups therefore mean the same
/// keyspace in every cluster, without a lookup.
@usableFromInline package struct KeyspaceID: Hashable, Comparable, Sendable, CustomStringConvertible
{
    @usableFromInline package var rawValue: UInt32
    /// The name of a created keyspace, where it is known. It takes no part in comparisons.
    private var label: String?

    @usableFromInline package init(_ rawValue: UInt32) { self.rawValue = rawValue }

    @inlinable package static func == (a: Self, b: Self) -> Bool { a.rawValue == b.rawValue }
    @inlinable package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
    @inlinable package func hash(into hasher: inout Hasher) { hasher.combine(rawValue) }

    @inlinable package static var system: KeyspaceID { KeyspaceID(0) }
    @inlinable package static var `default`: KeyspaceID { KeyspaceID(1) }
    @inlinable package static var fhir: KeyspaceID { KeyspaceID(2) }
    /// The keyspaces that every cluster has.
    package static let all: [KeyspaceID] = [.system, .default, .fhir]

    package static let nameRule =
        "1 to 32 lower-case letters, digits and hyphens, starting with a letter; only a FHIR base, fhir-NAME, starts with fhir"
    /// Set in the ID of a created FHIR base, so that apply can tell one without its name.
    private static let fhirBit: UInt32 = 1 << 30

    /// The name by which clients choose it (gRPC metadata `spine-keyspace`, `--keyspace`).
    package var name: String {
        switch self {
        case .system: "system"
        case .default: "default"
        case .fhir: "fhir"
        default: label ?? String(rawValue)
        }
    }

    /// nil if no keyspace can have the name. The keyspace need not exist.
    package init?(name: String) {
        let isFHIR: Bool = name.utf8.starts(with: "fhir-".utf8) && name.utf8.count > 5
        if !isFHIR, let builtIn = Self.all.first(where: { $0.name == name }) {
            self = builtIn
            return
        }
        func isLetter(_ byte: UInt8) -> Bool { 0x61 <= byte && byte <= 0x7A }
        guard name.utf8.count <= 32, name.utf8.first.map(isLetter) == true,
            isFHIR || !name.utf8.starts(with: "fhir".utf8),
            name.utf8.allSatisfy({ isLetter($0) || 0x30 <= $0 && $0 <= 0x39 || $0 == 0x2D })
        else { return nil }
        self.init(hashing: name)
    }

    /// As `init(name:)`, but also for a shard, whose name is its keyspace's, a dot and a number.
    package init?(nameOrShard name: String) {
        guard name.utf8.contains(0x2E) else {
            guard let whole = KeyspaceID(name: name) else { return nil }
            self = whole
            return
        }
        let parts = name.split(separator: ".", omittingEmptySubsequences: false)
        guard parts.count > 1, let whole = KeyspaceID(name: String(parts[0])), whole.isPlaced,
            let number = UInt32(parts[1])
        else { return nil }
        self = whole.shard(number)
        guard label == name else { return nil }
    }

    package static let auditGroupsMax: UInt32 = 32

    /// A group that holds members' audit chains. No keyspace can have its name, so no client can address it.
    package init(auditGroup number: UInt32) { self.init(hashing: "audit_\(number)") }

    /// As `init(nameOrShard:)`, but also for an audit group.
    package init?(groupName name: String) {
        guard
            let found = Self(nameOrShard: name)
                ?? Self.auditGroup(named: name).map(Self.init(auditGroup:))
        else { return nil }
        self = found
    }

    package static func auditGroup(named name: String) -> UInt32? {
        guard name.hasPrefix("audit_"), let number = UInt32(name.dropFirst(6)),
            1...auditGroupsMax ~= number, name == "audit_\(number)"
        else { return nil }
        return number
    }

    package var auditGroup: UInt32? { label.flatMap(Self.auditGroup(named:)) }

    private init(hashing name: String) {
        rawValue = GroupID.firstPlaced | CRC32C.checksum(Bytes(name.utf8)) >> 2
        if name.utf8.starts(with: "fhir-".utf8) { rawValue |= Self.fhirBit }
        label = name
    }

    package func shard(_ number: UInt32) -> KeyspaceID { KeyspaceID(hashing: "\(name).\(number)") }

    /// The keyspace that clients name, and to which permissions apply: itself, unless it is a shard.
    package var whole: KeyspaceID {
        guard let label, let dot = label.utf8.firstIndex(of: 0x2E) else { return self }
        return KeyspaceID(hashing: String(label[..<dot]))
    }

    package var isShard: Bool { label?.utf8.contains(0x2E) == true }

    /// `fhir`, a created FHIR base, or a partition of one.
    package var isFHIR: Bool { self == .fhir || isPlaced && rawValue & Self.fhirBit != 0 }

    /// Whether an operator creates it. Its group then has replicas on some members only.
    package var isPlaced: Bool { group.isPlaced }

    package var group: GroupID { GroupID(rawValue) }
    package init(group: GroupID) { self.init(group.rawValue) }

    @usableFromInline package var description: String { name }

    /// Follows the ID in a stored format. A built-in keyspace adds no bytes.
    package func writeName(to writer: inout ByteWriter) {
        if isPlaced { writer.writeLengthPrefixed((label ?? "").utf8) }
    }

    /// Reads what `writeName` wrote.
    package init(_ rawValue: UInt32, namedBy reader: inout ByteReader) throws(DecodingFailure) {
        self.init(rawValue)
        guard isPlaced else { return }
        let name = String(decoding: try reader.readLengthPrefixed("keyspace"), as: UTF8.self)
        if let named = KeyspaceID(groupName: name), named == self { self = named }
    }
}

/// What a backup says of a keyspace that an operator has created.
package struct KeyspaceCreation: Hashable, Codable, Sendable {
    /// The replicas that it is to have.
    package var replicas: Int
    /// Tells it from other keyspaces that have had its name in the cluster.
    package var incarnation: UInt64

    package init(replicas: Int, incarnation: UInt64) {
        self.replicas = replicas
        self.incarnation = incarnation
    }

    /// A keyspace's identity within one cluster's backups.
    package static func identity(of name: String, _ creation: KeyspaceCreation?) -> String {
        creation.map { "\(name)#\($0.incarnation)" } ?? name
    }
}
