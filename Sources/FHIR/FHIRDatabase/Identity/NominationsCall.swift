import FHIRSearch
import Primitives
import RecordModel

struct NominationsCall: PartitionCall {
    static let kind = PartitionCallKind.nominations

    var pharmacy: String
    var cursor: String?
    /// For one partition's Patients, and not the whole base's.
    var isPart = false

    func run(on partition: Partition) async throws -> Nominations {
        let db = partition.db
        if !db.hasWholeViews, !isPart {
            let cursors = Nominations.cursors(in: cursor, count: db.layout.count)
            let calls = cursors.map {
                NominationsCall(pharmacy: pharmacy, cursor: $0, isPart: true)
            }
            let pages = try await db.call(
                Dictionary(uniqueKeysWithValues: zip(db.layout.all, calls)))
            return Nominations(joining: db.layout.all.compactMap { pages[$0] }, after: cursors)
        }
        let stored = Partition(
            db: db.passingHolds, number: partition.number, records: partition.records,
            caches: partition.caches)
        return try await stored.withView {
            try Nominations(of: pharmacy, after: cursor, base: db.settings.mount, in: $0)
        }
    }
}

extension NominationsCall {
    func write(to wire: inout ByteWriter) { wire.put(pharmacy, cursor, isPart) }

    init(from wire: inout ByteReader) throws {
        self.init(
            pharmacy: try wire.take(), cursor: try wire.takeOptional(), isPart: try wire.take())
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
    /// One linearizable read of the registry.
    package func nominations(of pharmacy: String, after cursor: String?) async throws(FHIRFailure)
        -> Nominations
    {
        let call = NominationsCall(pharmacy: pharmacy, cursor: cursor)
        guard let registry = RemoteRegistry(self) else { return try await replica.run(call) }
        return try await registry.send(call)
    }
}
