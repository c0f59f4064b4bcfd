import Primitives
import RecordModel
import RecoveryRestore

/// A bounded sample of a keyspace's records. The archive does not name the source of a restored copy, but the two
/// have records with the same key and `createRevision`. Keys are chosen by hash, so both samples have the same ones.
struct RecordSample {
    /// At the limit, the share of the keys that are sampled is halved.
    private static let countMax = 2_048

    private struct Member: Hashable {
        var key: UInt
        var created: Revision
    }

    private var members: Set<Member> = []
    private var hashMax = UInt.max

    mutating func add(_ row: RowView) throws {
        var hasher = Hasher()
        row.key.withUnsafeBytes { hasher.combine(bytes: $0) }
        let hash = UInt(bitPattern: hasher.finalize())
        guard hash <= hashMax, let record = try row.record() else { return }
        members.insert(Member(key: hash, created: record.createRevision))
        guard members.count > Self.countMax else { return }
        hashMax /= 2
        members = members.filter { $0.key <= hashMax }
    }

    func isMostly(in other: RecordSample) -> Bool {
        let comparable = members.filter { $0.key <= other.hashMax }
        return 2 * comparable.intersection(other.members).count > comparable.count
    }
}
