import AccessModel
import Primitives
import RecordModel

/// Names one hash chain of the audit log: that of keyspace `system`, or one member's in an audit group
/// (docs/decisions/0047-audit-chains.md).
package struct AuditChain: Hashable, Comparable, Sendable, CustomStringConvertible {
    package static let system = AuditChain(group: 0, incarnation: 0, member: 0)

    package var group: UInt32
    /// Of the group, which may have been deleted and created again.
    package var incarnation: UInt64
    package var member: UInt64

    package init(group: UInt32, incarnation: UInt64, member: UInt64) {
        (self.group, self.incarnation, self.member) = (group, incarnation, member)
    }

    package static func < (a: Self, b: Self) -> Bool {
        (a.group, a.incarnation, a.member) < (b.group, b.incarnation, b.member)
    }

    package var keyspace: KeyspaceID { group == 0 ? .system : KeyspaceID(auditGroup: group) }

    /// As in the names of objects and in anchors.
    var name: String { "\(group)_\(String(incarnation, radix: 16))_\(String(member, radix: 16))" }

    init?(name: some StringProtocol) {
        let parts = name.split(separator: "_", omittingEmptySubsequences: false)
        guard parts.count == 3, let group = UInt32(parts[0]), group > 0,
            let incarnation = UInt64(parts[1], radix: 16), let member = UInt64(parts[2], radix: 16)
        else { return nil }
        self.init(group: group, incarnation: incarnation, member: member)
    }

    /// The same for all chains of one incarnation of a group.
    var ofGroup: AuditChain { AuditChain(group: group, incarnation: incarnation, member: 0) }

    package var description: String {
        group == 0
            ? "the chain of system"
            : "the chain of member \(String(member, radix: 16)) in \(keyspace)"
    }
}

/// A statement, in the chain of `system`, of how far a member's chain reaches. It shows that chain's loss.
package struct AuditAnchor: Hashable, Sendable {
    private static let operation = "Audit/Anchor"
    private static let deletion = "Audit/DeleteGroup"
    private static let move = "Audit/NewRepository"

    package var chain: AuditChain
    package var sequence: UInt64
    package var hash: Bytes
    /// Blocks through this one may be trimmed.
    package var floor: UInt64
    /// The first block in the backup repository, which also has `sequence`; 0 while backups are disabled.
    package var copiedFrom: UInt64
    /// `id(ofRepository:)`.
    package var repository: UInt32

    package init(
        _ chain: AuditChain, sequence: UInt64, hash: Bytes, floor: UInt64, copiedFrom: UInt64,
        repository: UInt32
    ) {
        (self.chain, self.sequence, self.hash) = (chain, sequence, hash)
        (self.floor, self.copiedFrom, self.repository) = (floor, copiedFrom, repository)
    }

    package static func entry(of anchors: [AuditAnchor]) -> AuditEntry {
        var entry = AuditEntry(.result, actor: "", operation: operation, keyspace: .system)
        entry.outcome = "ok"
        entry.keys = anchors.map {
            let text: String =
                "\($0.chain.name):\($0.sequence):\(Hex.encode($0.hash)):\($0.floor):\($0.repository):\($0.copiedFrom)"
            return .key(Bytes(text.utf8))
        }
        return entry
    }

    package static func all(in entry: AuditEntry) throws(DecodingFailure) -> [AuditAnchor] {
        guard entry.kind == .result, entry.operation == operation else { return [] }
        var anchors: [AuditAnchor] = []
        for key in entry.keys {
            let parts = String(decoding: key.lower, as: UTF8.self)
                .split(separator: ":", omittingEmptySubsequences: false)
            guard parts.count == 6, let chain = AuditChain(name: parts[0]),
                let sequence = UInt64(parts[1]), let hash = Hex.decode(String(parts[2])),
                hash.count == 32, let floor = UInt64(parts[3]), let repository = UInt32(parts[4]),
                let copiedFrom = UInt64(parts[5])
            else { throw .invalid(field: "anchor", offset: anchors.count) }
            anchors.append(
                AuditAnchor(
                    chain, sequence: sequence, hash: hash, floor: floor, copiedFrom: copiedFrom,
                    repository: repository))
        }
        return anchors
    }

    package static func id(ofRepository url: String) -> UInt32 { CRC32C.checksum(Bytes(url.utf8)) }

    /// The new repository gets the earlier anchors too, but need not have the blocks that they name.
    package static func entry(movingTo repository: UInt32) -> AuditEntry {
        var entry = AuditEntry(.result, actor: "", operation: move, keyspace: .system)
        (entry.outcome, entry.detail) = ("ok", "\(repository)")
        return entry
    }

    static func newRepository(in entry: AuditEntry) throws(DecodingFailure) -> UInt32? {
        guard entry.kind == .result, entry.operation == move else { return nil }
        guard let id = UInt32(entry.detail) else { throw .invalid(field: "repository", offset: 0) }
        return id
    }

    /// Explains why the cluster lacks the group's chains.
    package static func entry(deletingGroup group: UInt32, incarnation: UInt64) -> AuditEntry {
        var entry = AuditEntry(.request, actor: "", operation: deletion, keyspace: .system)
        entry.detail = AuditChain(group: group, incarnation: incarnation, member: 0).name
        return entry
    }

    static func deletedGroup(in entry: AuditEntry) throws(DecodingFailure) -> AuditChain? {
        guard entry.kind == .request, entry.operation == deletion else { return nil }
        guard let group = AuditChain(name: entry.detail) else {
            throw .invalid(field: "group", offset: 0)
        }
        return group
    }
}
