import Primitives

/// A set of keys with a policy and one shard, which is a Raft group.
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
        "1 to 32 lower-case letters, digits and hyphens, starting with a letter but not with fhir"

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
        if let builtIn = Self.all.first(where: { $0.name == name }) {
            self = builtIn
            return
        }
        func isLetter(_ byte: UInt8) -> Bool { 0x61 <= byte && byte <= 0x7A }
        // Names that start with fhir are kept for further FHIR bases.
        guard name.utf8.count <= 32, name.utf8.first.map(isLetter) == true, !name.hasPrefix("fhir"),
            name.utf8.allSatisfy({ isLetter($0) || 0x30 <= $0 && $0 <= 0x39 || $0 == 0x2D })
        else { return nil }
        rawValue = GroupID.firstPlaced | CRC32C.checksum(Bytes(name.utf8)) >> 2
        label = name
    }

    /// Whether an operator creates it. Its group then has replicas on some members only.
    package var isPlaced: Bool { group.isPlaced }

    /// The group that holds the keyspace's one shard.
    package var group: GroupID { GroupID(rawValue) }
    package init(group: GroupID) { self.init(group.rawValue) }

    @usableFromInline package var description: String { name }

    /// Follows the ID in a stored format. A built-in keyspace adds no bytes.
    package func writeName(to writer: inout ByteWriter) {
        if isPlaced { writer.writeLengthPrefixed(Bytes((label ?? "").utf8)) }
    }

    /// Reads what `writeName` wrote.
    package init(_ rawValue: UInt32, namedBy reader: inout ByteReader) throws(DecodingFailure) {
        self.init(rawValue)
        guard isPlaced else { return }
        let name = String(decoding: try reader.readLengthPrefixed("keyspace"), as: UTF8.self)
        if let named = KeyspaceID(name: name), named == self { self = named }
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
