import FHIRSearch
import Primitives
import RecordModel

/// Reads a page of a pharmacy's queue in one partition, or defers some of its entries.
struct QueueCall: PartitionCall {
    static let kind = PartitionCallKind.queue

    var pharmacy: String
    var now = 0
    var excluding: [Bytes] = []
    var withRechecks = false
    var deferring: [PharmacyQueue.Entry] = []

    func run(on partition: Partition) async throws -> [PharmacyQueue.Entry] {
        let stored = Partition(
            db: partition.db.anonymous.passingHolds, number: partition.number,
            records: partition.records, caches: partition.caches)
        guard deferring.isEmpty else {
            let command = try await stored.withView {
                try PharmacyQueue(of: pharmacy, in: $0).command(deferring: deferring)
            }
            if let command { _ = try await stored.submit(command) }
            return []
        }
        return try await stored.withView { view -> [PharmacyQueue.Entry] in
            let queue = try PharmacyQueue(of: pharmacy, in: view)
            let ready = try queue.ready(at: Int64(now), excluding: Set(excluding))
            guard withRechecks else { return ready }
            return try ready + queue.deferred(as: .failed) + queue.deferred(as: .suspended)
        }
    }
}

extension QueueCall {
    func write(to wire: inout ByteWriter) {
        wire.put(pharmacy, now, excluding, withRechecks, deferring)
    }

    init(from wire: inout ByteReader) throws {
        self.init(
            pharmacy: try wire.take(), now: try wire.take(), excluding: try wire.take(),
            withRechecks: try wire.take(), deferring: try wire.take())
    }
}

extension PharmacyQueue.Reason: WireValue {}

extension PharmacyQueue.Entry: WireValue {
    func write(to wire: inout ByteWriter) { wire.put(key, reason, Int(time), revision) }

    init(from wire: inout ByteReader) throws {
        self.init(
            key: try wire.take(), reason: try wire.takeOptional(),
            time: Int64(try Int(from: &wire)), revision: try wire.take())
    }
}

extension Database {
    /// The first page of the ready entries: the urgent ones under `urgent`, and the others under nil.
    ///
    /// - Parameter withRechecks: adds the pages of the failed and the suspended entries that were checked longest ago.
    package func queue(of pharmacy: String, at now: Int64, excluding: [Bytes], withRechecks: Bool)
        async throws(FHIRFailure) -> [PharmacyQueue.Reason?: [PharmacyQueue.Entry]]
    {
        let read = QueueCall(
            pharmacy: pharmacy, now: Int(now), excluding: excluding, withRechecks: withRechecks)
        let parts = try await call(read, inEach: layout.all)
        let all = layout.all.flatMap { parts[$0] ?? [] }.sorted { $0.time < $1.time }
        return Dictionary(grouping: all, by: \.reason).mapValues {
            Array($0.prefix(PharmacyQueue.pageCount))
        }
    }

    package func deferEntries(_ entries: [PharmacyQueue.Entry], of pharmacy: String)
        async throws(FHIRFailure)
    {
        guard !entries.isEmpty else { return }
        _ = try await call(QueueCall(pharmacy: pharmacy, deferring: entries), inEach: layout.all)
    }
}
