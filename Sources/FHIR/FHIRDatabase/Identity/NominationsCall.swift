import FHIRSearch
import Primitives
import RecordModel

struct NominationsCall: PartitionCall {
    static let kind = PartitionCallKind.nominations

    var pharmacy: String
    var cursor: String?

    func run(on partition: Partition) async throws -> Nominations {
        let db = partition.db
        // PDS is not served from a partitioned base.
        guard db.settings.partitioned == nil else { return Nominations() }
        return try await db.passingHolds.withView {
            try Nominations(of: pharmacy, after: cursor, base: db.settings.mount, in: $0)
        }
    }
}

extension NominationsCall {
    func write(to wire: inout ByteWriter) { wire.put(pharmacy, cursor) }

    init(from wire: inout ByteReader) throws {
        self.init(pharmacy: try wire.take(), cursor: try wire.takeOptional())
    }
}

extension Nominations: WireValue {
    func write(to wire: inout ByteWriter) { wire.put(numbers, cursor, hasMore) }

    init(from wire: inout ByteReader) throws {
        self.init(
            numbers: try wire.take(), cursor: try wire.takeOptional(), hasMore: try wire.take())
    }
}

extension Database {
    /// One linearizable read of PDS. Needs cluster level 4.
    package func nominations(of pharmacy: String, after cursor: String?) async throws(FHIRFailure)
        -> Nominations
    {
        let call = NominationsCall(pharmacy: pharmacy, cursor: cursor)
        guard let registry = RemoteRegistry(self) else { return try await replica.run(call) }
        return try await registry.send(call)
    }
}
