import AccessModel
import Primitives
import RecordModel

/// The entries that wait to be appended to the audit log, already encoded and cut into blocks.
struct AuditQueue {
    /// Above it, requests that must be audited are refused.
    static let bytesMax = 16 << 20
    private static let blockBytes = 512 << 10
    /// An entry with more keys or patients is split, so that every block fits in a log command.
    private static let namesMax = 500
    /// The same for a block, whose index terms are in that command too.
    private static let blockNamesMax = 8_192
    /// Logins and denials of one actor that get an entry each. Further ones are counted by actor and outcome.
    private static let listed = (burst: 100.0, perSecond: 1.0)
    /// The same for callers without credentials, who must not be able to push other entries out of the log. It also
    /// limits the blocks that have only counts.
    static let anonymous = (burst: 100.0, perSecond: 1.0 / 600)
    private static let actorsMax = 10_000
    private static let denialsCountedMax = 100

    struct Batch {
        var writer = ByteWriter()
        var count = 0
        var names = 0
        /// The position of its last entry among all that were ever queued.
        var through: UInt64 = 0
        /// Its last entry in the journal.
        var journalled: AuditRing.Mark?
    }

    private let journal: AuditRing?
    private var closed: [Batch] = []
    private var open = Batch()
    private var listing: [[String]: TokenBucket] = [:]
    private var denialsCounted: [[String]: AuditEntry] = [:]
    /// Including the batch that is being written.
    private(set) var bytes = 0
    private(set) var queuedThrough: UInt64 = 0
    private(set) var writtenThrough: UInt64 = 0
    /// The position of the newest read or write that the journal did not take.
    private var lastUnjournalled: UInt64 = 0

    init(journal: AuditRing? = nil) { self.journal = journal }

    var hasUnjournalled: Bool { lastUnjournalled > writtenThrough }
    var hasOnlyCounts: Bool { closed.isEmpty && open.count == 0 && !denialsCounted.isEmpty }
    var isFull: Bool { bytes >= Self.bytesMax }
    var isEmpty: Bool { closed.isEmpty && open.count == 0 && denialsCounted.isEmpty }
    var hasFullBlock: Bool { !closed.isEmpty }

    mutating func append(_ entry: AuditEntry) {
        let names = max(entry.keys.count, entry.patients.count)
        guard names > Self.namesMax else { return append(entry, encoded: nil) }
        func owners(_ keys: [KeyRange]) -> Set<String> {
            let all: [Set<String>] = keys.compactMap { entry.uses[$0.lower]?.patients }
            return Set(all.filter { $0.count <= RecordUse.patientsMax }.joined())
        }
        let filed = owners(entry.keys)
        let others = entry.patients.filter { !filed.contains($0) }
        for start in stride(from: 0, to: max(entry.keys.count, others.count), by: Self.namesMax) {
            var part = entry
            part.keys = Array(entry.keys.dropFirst(start).prefix(Self.namesMax))
            // Each part names the patients, unless they too are split. They then go with their resources.
            if entry.patients.count > Self.namesMax {
                part.patients =
                    owners(part.keys).sorted() + others.dropFirst(start).prefix(Self.namesMax)
                // A single patient, who may have several names, would seem to own all the part's keys.
                if (1...RecordUse.patientsMax).contains(part.patients.count),
                    part.keys.contains(where: { owners([$0]).isEmpty }),
                    let other = entry.patients.last(where: { !part.patients.contains($0) })
                {
                    part.patients.append(other)
                }
            }
            append(part, encoded: nil)
        }
    }

    /// Appends an entry that needs no splitting.
    mutating func append(_ entry: AuditEntry, encoded: Bytes?) {
        let before = open.writer.count
        if let encoded { open.writer.writeRaw(encoded) } else { entry.encode(into: &open.writer) }
        bytes += open.writer.count - before
        queuedThrough += 1
        if let mark = journal?.append(open.writer.bytes[before...]) {
            open.journalled = mark
        } else if journal != nil, entry.isAccess {
            lastUnjournalled = queuedThrough
        }
        (open.count, open.through) = (open.count + 1, queuedThrough)
        open.names += 1 + entry.keys.count + entry.patients.count
        if open.writer.count >= Self.blockBytes || open.names >= Self.blockNamesMax { close() }
    }

    /// Anybody can cause these, so they take bounded space.
    mutating func append(denial entry: AuditEntry) {
        var key = [entry.actor, entry.outcome]
        if listing.count >= Self.actorsMax { listing = [:] }
        // Anybody can fail to log in under a user's name.
        let isKnown: Bool = !entry.actor.isEmpty && (entry.kind != .login || entry.outcome == "ok")
        let limit = isKnown ? Self.listed : Self.anonymous
        let isListed = listing[key, default: TokenBucket()].take(
            perSecond: limit.perSecond, burst: limit.burst,
            nowNanoseconds: entry.time.microseconds &* 1_000)
        if isListed, !isFull { return append(entry) }
        var counted = AuditEntry(
            entry.kind, actor: entry.actor, operation: "various", keyspace: entry.keyspace)
        (counted.outcome, counted.address) = (entry.outcome, entry.address)
        if denialsCounted[key] == nil, denialsCounted.count >= Self.denialsCountedMax {
            (key, counted.actor, counted.address) = (["", entry.outcome, ""], "", "")
        }
        (counted.time, counted.count) = (entry.time, 0)
        denialsCounted[key, default: counted].count += 1
    }

    mutating func closeCounts() {
        for entry in denialsCounted.values.sorted(by: { $0.time < $1.time }) { append(entry) }
        denialsCounted = [:]
    }

    mutating func take() -> Batch? {
        if closed.isEmpty {
            closeCounts()
            close()
        }
        return closed.isEmpty ? nil : closed.removeFirst()
    }

    mutating func written(_ batch: Batch) {
        bytes -= batch.writer.count
        writtenThrough = batch.through
        if let mark = batch.journalled { journal?.release(through: mark) }
    }

    private mutating func close() {
        if open.count > 0 { closed.append(open) }
        open = Batch()
    }
}
