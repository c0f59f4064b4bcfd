import AccessModel
import Primitives
import RecordModel

/// The entries that wait to be appended to the audit log, already encoded and cut into blocks.
struct AuditQueue {
    /// Above it, requests that must be audited are refused.
    static let bytesMax = 16 << 20
    private static let blockBytes = 512 << 10
    /// Denials per block that get an entry each. Further ones are counted by actor, operation and outcome.
    static let denialsListedMax = 100
    private static let denialsCountedMax = 100

    struct Batch {
        var writer = ByteWriter()
        var count = 0
        /// The position of its last entry among all that were ever queued.
        var through: UInt64 = 0
    }

    private var closed: [Batch] = []
    private var open = Batch()
    private var denialsListed = 0
    private var denialsCounted: [[String]: AuditEntry] = [:]
    /// Including the batch that is being written.
    private(set) var bytes = 0
    private(set) var queuedThrough: UInt64 = 0
    private(set) var writtenThrough: UInt64 = 0

    var isFull: Bool { bytes >= Self.bytesMax }
    var isEmpty: Bool { closed.isEmpty && open.count == 0 && denialsCounted.isEmpty }
    var hasFullBlock: Bool { !closed.isEmpty }

    mutating func append(_ entry: AuditEntry) {
        let before = open.writer.count
        entry.encode(into: &open.writer)
        bytes += open.writer.count - before
        queuedThrough += 1
        (open.count, open.through) = (open.count + 1, queuedThrough)
        if open.writer.count >= Self.blockBytes { close() }
    }

    /// Anybody can cause these, so they take bounded space.
    mutating func append(denial entry: AuditEntry) {
        if denialsListed < Self.denialsListedMax, !isFull {
            denialsListed += 1
            return append(entry)
        }
        var key = [entry.actor, entry.operation, entry.outcome]
        var counted = AuditEntry(
            entry.kind, actor: entry.actor, operation: entry.operation, keyspace: entry.keyspace)
        (counted.outcome, counted.address) = (entry.outcome, entry.address)
        if denialsCounted[key] == nil, denialsCounted.count >= Self.denialsCountedMax {
            key = []
            counted = AuditEntry(.denied, actor: "", operation: "various", keyspace: .system)
        }
        (counted.time, counted.count) = (entry.time, 0)
        denialsCounted[key, default: counted].count += 1
    }

    mutating func take() -> Batch? {
        if closed.isEmpty {
            for entry in denialsCounted.values.sorted(by: { $0.time < $1.time }) { append(entry) }
            (denialsListed, denialsCounted) = (0, [:])
            close()
        }
        return closed.isEmpty ? nil : closed.removeFirst()
    }

    mutating func written(_ batch: Batch) {
        bytes -= batch.writer.count
        writtenThrough = batch.through
    }

    private mutating func close() {
        if open.count > 0 { closed.append(open) }
        open = Batch()
    }
}
