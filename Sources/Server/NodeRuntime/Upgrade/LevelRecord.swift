import Primitives
import RecordModel
import RecordStore
import StoreAPI

/// The cluster level as group 0 stores it (docs/formats/system-records.md). It is written by an ordinary
/// transaction, which members of every release apply alike.
struct LevelRecord: Hashable, Sendable {
    static let key = Bytes("level".utf8)
    private static let version: UInt8 = 1

    /// nil while the record does not exist.
    var stored: ClusterLevel?
    /// An operator keeps the level from rising.
    var isHeld = false
    /// The record's modRevision; `Revision.none` while it does not exist.
    var revision = Revision.none

    var level: ClusterLevel { max(stored ?? .oldest, .oldest) }

    static func read(
        _ reader: RecordReader
    ) throws(RecordReadFailure) -> Result<LevelRecord, NodeError> {
        guard let stored = try reader.record(key) else { return .success(LevelRecord()) }
        do throws(DecodingFailure) {
            var bytes = ByteReader(stored.value)
            let version = try bytes.read(UInt8.self, "version")
            guard version == Self.version else { throw .unsupportedVersion(UInt64(version)) }
            let record = LevelRecord(
                stored: ClusterLevel(try bytes.read("level")), isHeld: try bytes.readBool("held"),
                revision: stored.modRevision)
            try bytes.expectEnd()
            return .success(record)
        } catch {
            return .failure(
                .storage("cannot decode the cluster level in the system keyspace: \(error)"))
        }
    }

    /// Writes the given values unless this record or the membership has changed since they were read.
    func replacing(level: ClusterLevel, isHeld: Bool, membershipRevision: UInt64) -> TxnRequest {
        var writer = ByteWriter()
        writer.write(Self.version)
        writer.write(level.rawValue)
        writer.write(isHeld)
        return TxnRequest(
            compares: [
                Compare(range: .key(Self.key), relation: .equal, target: .modRevision(revision)),
                Compare(
                    range: .key(MembershipRecords.key), relation: .equal,
                    target: .modRevision(Revision(Int64(membershipRevision)))),
            ],
            success: [.put(PutRequest(key: Self.key, value: writer.bytes))])
    }
}
