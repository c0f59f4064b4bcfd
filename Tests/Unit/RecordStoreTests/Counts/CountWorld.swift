import Primitives
import RecordModel
import StorageEngine
import Testing

@testable import RecordStore

/// A shard that is written to, replaced and started again by chance, and readers of several of its moments,
/// each of which must count what it finds.
struct CountWorld {
    private static let readersMax = 5

    private var random: SeededGenerator
    private let counting: KeyCountLimits
    private var shard: Shard
    private var readers: [RecordReader] = []
    private var isGrowing = true
    private(set) var refusals = 0
    private(set) var transactions = 0
    private(set) var installations = 0
    /// Steps after which some count was known.
    private(set) var momentsKnown = 0
    /// Starts that knew some count before anybody had asked.
    private(set) var startsThatKnew = 0

    init(seed: UInt64, counting: KeyCountLimits) throws {
        random = SeededGenerator(seed: seed)
        self.counting = counting
        shard = try Self.makeShard(counting)
    }

    /// A command that deletes some thirty keys is refused, whatever it did before.
    private static func makeShard(
        _ counting: KeyCountLimits, _ engine: MemoryEngine = MemoryEngine()
    ) throws -> Shard {
        let limits = CommandLimits(
            answers: AnswerLimits(bytesMax: 1 << 20), changeBytesMax: 30_000)
        return try Shard(engine: engine, limits: limits, counting: counting)
    }

    mutating func step() throws {
        if oneIn(40) { isGrowing.toggle() }
        let index = shard.store.appliedIndex.rawValue
        let entries = (1...UInt64(number(1...6))).map { entry(index + $0, body()) }
        for applied in try shard.store.apply(entries) { try check(applied.outcome) }
        if oneIn(4) { _ = try shard.store.removeSuperseded() }
        if oneIn(30) { try install() }

        let reader = try shard.store.makeReader()
        if readers.count < Self.readersMax {
            readers.append(reader)
        } else if oneIn(2) {
            readers[number(0...readers.count - 1)] = reader
        }
        for reader in [reader, readers[number(0...readers.count - 1)]] {
            try CountTests.compare(reader, range(), limit: number(1...5))
            let past = Revision(reader.revision.rawValue - reader.revision.rawValue % 61)
            try CountTests.compare(
                reader, .everything, at: max(past, reader.compactRevision, .initial))
        }
        try checkWhatIsKnown()
    }

    /// After a stop, or a crash that takes some of what was written since the last start.
    mutating func startAgain() throws {
        readers = []
        let stopped = shard.engine
        if oneIn(4) {
            try shard.store.keepCounts()
            try stopped.close()
            shard = try Self.makeShard(counting, stopped.restart())
        } else {
            let left = stopped.crash(seed: UInt64(number(0...1_000)))
            shard = try Self.makeShard(counting, left)
        }
        let before = momentsKnown
        try checkWhatIsKnown()
        startsThatKnew += momentsKnown - before
    }

    private mutating func checkWhatIsKnown() throws {
        let known = try #require(shard.store.keyCounts.known)
        known.checkInvariants()
        var rows = try shard.rows(.current)[...]
        let uppers = known.parts.dropFirst().map(\.lower) + [known.rows.upper]
        for (part, upper) in zip(known.parts, uppers) {
            let within = rows.prefix { $0.lexicographicallyPrecedes(upper) }.count
            rows = rows.dropFirst(within)
            if let count = part.count { try #require(count == within, "up to \(upper)") }
        }
        if known.parts.contains(where: { $0.count != nil }) { momentsKnown += 1 }
    }

    // MARK: Commands

    private mutating func body() -> Command.Body {
        switch number(0...19) {
        case 0: return .operation(.deleteRange(DeleteRangeRequest(range: range())))
        case 1: return .lease(.grant(LeaseID(Int64(number(1...4))), seconds: 60))
        case 2: return .lease(.revoke(LeaseID(Int64(number(1...4)))))
        case 3: return .compact(through: Revision(shard.store.revision.rawValue - 5))
        case 4...7: return .operation(.txn(transaction()))
        case 8:
            // The put has been made when the deletion turns out to be too large.
            let all = DeleteRangeRequest(
                range: KeyRange(lower: bytes("a"), end: .before(bytes("x"))))
            return .operation(
                .txn(TxnRequest(success: [put("x\(number(0...99))", ""), .deleteRange(all)])))
        default: return .operation(change())
        }
    }

    private mutating func change() -> Operation {
        if oneIn(isGrowing ? 5 : 2) {
            return .deleteRange(DeleteRangeRequest(range: .key(key())))
        }
        return .put(
            PutRequest(key: key(), value: [], lease: oneIn(6) ? Int64(number(1...4)) : 0))
    }

    /// Changes, and the same range counted in three ways among them.
    private mutating func transaction() -> TxnRequest {
        var operations = (0..<number(0...3)).map { _ in change() }
        let range = range()
        operations += [
            .range(RangeRequest(range: range)),
            .range(RangeRequest(range: range, countOnly: true)),
            .range(RangeRequest(range: range, limit: number(1...5))),
        ]
        return TxnRequest(success: operations)
    }

    private mutating func check(_ outcome: CommandOutcome?) throws {
        switch outcome?.result {
        case .failure: refusals += 1
        case .success(.operation(.txn(let txn))):
            let ranges = txn.results.compactMap { result -> RangeResult? in
                if case .range(let range) = result { range } else { nil }
            }
            guard ranges.count == 3 else { return }
            transactions += 1
            let counts = ranges.map(\.count)
            let walked = ranges[0].records.count
            try #require(counts == [walked, walked, walked])
        default: return
        }
    }

    /// Another replica's state takes this one's place.
    private mutating func install() throws {
        let source = try Self.makeShard(KeyCountLimits())
        let last = shard.store.appliedIndex.rawValue + UInt64(number(0...3))
        let entries = (1...last).map { entry($0, .operation(change())) }
        _ = try source.store.apply(entries)
        try GroupSnapshotTests.copy(source, to: shard, partBytes: 100_000)
        installations += 1
    }

    // MARK: Chance

    private mutating func number(_ range: ClosedRange<Int>) -> Int {
        Int.random(in: range, using: &random)
    }

    private mutating func oneIn(_ chances: Int) -> Bool { number(1...chances) == 1 }

    /// One of some 160, a few of them too long to begin a part.
    private mutating func key() -> Bytes {
        let key = letter() + bytes("\(number(10...49))")
        if key[1] == 0x33 { return key + Bytes(repeating: 0x7A, count: 40) }
        return key[2] == 0x35 ? key + [0] : key
    }

    private mutating func letter() -> Bytes { [UInt8(number(0x61...0x64))] }

    private mutating func range() -> KeyRange {
        switch number(0...5) {
        case 0, 1: .everything
        case 2, 3: .prefix(letter())
        case 4: KeyRange(lower: key(), end: .unbounded)
        default: KeyRange(lower: key(), end: .before(key()))
        }
    }
}
