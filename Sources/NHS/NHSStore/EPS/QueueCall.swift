import FHIRDatabase
import FHIRSearch
import FHIRServer
import NHSRecords
import Primitives
import RecordModel

/// Reads a page of a pharmacy's queue in one partition, or defers some of its entries.
struct QueueCall: PartitionWork {
    static let number: Int = 31

    var pharmacy: String
    var now: Int64 = 0
    var excluding: [Bytes] = []
    var withRechecks = false
    var deferring: [PharmacyQueue.Entry] = []

    func run(on partition: Partition) async throws -> [PharmacyQueue.Entry] {
        guard deferring.isEmpty else {
            let command = try await partition.withView {
                try PharmacyQueue(of: pharmacy, in: $0).command(deferring: deferring)
            }
            if let command { _ = try await partition.submit(command) }
            return []
        }
        return try await partition.withView { view -> [PharmacyQueue.Entry] in
            let queue = try PharmacyQueue(of: pharmacy, in: view)
            let ready = try queue.ready(at: now, excluding: Set(excluding))
            guard withRechecks else { return ready }
            return try ready + queue.deferred(as: .failed) + queue.deferred(as: .suspended)
        }
    }
}

extension QueueCall {
    func write(to wire: inout ByteWriter) {
        wire.writeLengthPrefixed(pharmacy.utf8)
        wire.writeVarint(UInt64(bitPattern: now))
        wire.writeVarint(UInt64(excluding.count))
        for key in excluding { wire.writeLengthPrefixed(key) }
        wire.write(withRechecks)
        Self.write(deferring, to: &wire)
    }

    init(from wire: inout ByteReader) throws {
        self.init(pharmacy: try wire.readText())
        now = Int64(bitPattern: try wire.readVarint("now"))
        excluding = try (0..<wire.readCount("keys")).map { _ in
            Bytes(try wire.readLengthPrefixed("key"))
        }
        withRechecks = try wire.readBool("withRechecks")
        deferring = try Self.reply(from: &wire)
    }

    static func write(_ entries: [PharmacyQueue.Entry], to wire: inout ByteWriter) {
        wire.writeVarint(UInt64(entries.count))
        for entry in entries {
            wire.writeLengthPrefixed(entry.key)
            wire.write(entry.reason != nil)
            if let reason = entry.reason { wire.write(reason.rawValue) }
            wire.writeVarint(UInt64(bitPattern: entry.time))
            wire.writeVarint(UInt64(bitPattern: entry.revision.rawValue))
        }
    }

    static func reply(from wire: inout ByteReader) throws -> [PharmacyQueue.Entry] {
        try (0..<wire.readCount("entries")).map { _ in
            let key = Bytes(try wire.readLengthPrefixed("key"))
            var reason: PharmacyQueue.Reason?
            if try wire.readBool("hasReason") {
                reason = PharmacyQueue.Reason(rawValue: try wire.read(UInt8.self, "reason"))
                guard reason != nil else {
                    throw DecodingFailure.invalid(field: "reason", offset: wire.offset)
                }
            }
            return PharmacyQueue.Entry(
                key: key, reason: reason, time: Int64(bitPattern: try wire.readVarint("time")),
                revision: Revision(Int64(bitPattern: try wire.readVarint("revision"))))
        }
    }
}

extension ResourceStore {
    /// The first page of the ready entries: the urgent ones under `urgent`, and the others under nil.
    ///
    /// - Parameter withRechecks: adds the pages of the failed and the suspended entries that were checked longest ago.
    package func queue(of pharmacy: String, at now: Int64, excluding: [Bytes], withRechecks: Bool)
        async throws(FHIRFailure) -> [PharmacyQueue.Reason?: [PharmacyQueue.Entry]]
    {
        let read = QueueCall(
            pharmacy: pharmacy, now: now, excluding: excluding, withRechecks: withRechecks)
        let parts = try await serviceCaller.runInEachPartition { _ in read }
        let all = parts.joined().sorted { $0.time < $1.time }
        return Dictionary(grouping: all, by: \.reason).mapValues {
            Array($0.prefix(PharmacyQueue.pageCount))
        }
    }

    package func deferEntries(_ entries: [PharmacyQueue.Entry], of pharmacy: String)
        async throws(FHIRFailure)
    {
        guard !entries.isEmpty else { return }
        let call = QueueCall(pharmacy: pharmacy, deferring: entries)
        _ = try await serviceCaller.runInEachPartition { _ in call }
    }
}
