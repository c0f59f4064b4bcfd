import Consensus
import Glibc
import Logging
import Primitives
import RecordModel
import RecordStore
import ReplicatedLog
import RocksDBEngine
import StorageEngine
import StoreAPI
import Synchronization
import Threading

/// The thread that reads everything that this node has on disk, at a bounded rate, so that damage is
/// found while other members still have what is lost (docs/operations/integrity.md). A pass reads
///
/// 1. the engine's table files, block by block past all caches, and compares their checksums;
/// 2. every row of every group, and compares what it says about itself;
/// 3. of groups that this node leads, the records piece by piece, which `DigestExchange` compares with
///    the other members';
/// 4. the log's entries, but for the segment that is being written.
///
/// A pass may take days, and members are started more often than that: the next start goes on with it
/// (`ScrubPlace`).
final class Scrubber: Sendable {
    /// Of rows, and of entries, that are read at once.
    private static let pieceBytes = 1 << 20
    /// Of a step's time, how much the thread rests after it, however fast it may read: requests go first.
    private static let restFactor: UInt64 = 3
    /// What a pass reads over the bytes of the table files, at the least: their rows, which are compressed there,
    /// are read twice again.
    private static let passOverTables = 8
    /// What a store is taken to have at least, and how slowly it is read at least: a small one is soon done.
    private static let tableBytesMin = 64 << 20
    private static let bytesPerSecondMin = 256 << 10
    /// Until the first pass after a start, if the time between two is not shorter: a start has enough to
    /// read.
    private static let firstPause: Duration = .seconds(60)
    /// Between two notes of how far a pass has come: what a crash has read again.
    private static let noteInterval: UInt64 = 60_000_000_000

    /// Until a table that could not be read is read again.
    private static let retryPause: UInt64 = 5_000_000_000
    private static let triesMax = 3
    /// How the system says that a device cannot read what it holds.
    private static let unreadable = String(cString: strerror(EIO))

    struct Environment: Sendable {
        var stores: KeyspaceRegistry
        var engine: RocksDBEngine
        var log: ReplicatedLog
        var board: StatusBoard
        var exchange: Mailbox<DigestExchange.Event>
        var stateGuard: StateGuard
        var trimmer: LogTrimmer
        var metrics: NodeMetrics
        var logger: Logger
        /// The node's data directory.
        var path: String
        /// nil if that is not encrypted.
        var keys: DataKeys?
        /// `NodeConfiguration.scrubBytesPerSecond`, above 0.
        var bytesPerSecond: Int
        /// From the beginning of a pass to that of the next one, if it does not take longer.
        var interval: Duration
    }

    private let environment: Environment
    /// Of this pass. Only the thread reads and writes it.
    private let pace = Atomic(0)
    /// When it was last noted how far the pass has come. Likewise.
    private let notedAt = Atomic<UInt64>(0)
    /// Nothing is ever posted: it ends the thread, and its rests.
    private let mailbox = Mailbox<Never>(capacity: 1)

    init(environment: Environment) { self.environment = environment }

    func close() { mailbox.close() }

    /// The node is stopping, or has failed.
    struct Stopped: Error {}

    /// The thread's body.
    func run() {
        var next =
            monotonicNanoseconds() + min(environment.interval, Self.firstPause).nanoseconds
        do throws(Stopped) {
            while true {
                try rest(until: next)
                next = monotonicNanoseconds() + environment.interval.nanoseconds
                try pass()
            }
        } catch {}
    }

    /// Reads everything, or what is left of the pass in which the last start ended.
    func pass() throws(Stopped) {
        pace.store(bytesPerSecond(), ordering: .relaxed)
        notedAt.store(monotonicNanoseconds(), ordering: .relaxed)
        let groups = environment.stores.keys
        var place = ScrubPlace.read(in: environment.path, keys: environment.keys) ?? .beginning
        while true {
            switch place {
            case .tables(let number): try scrubTables(after: number)
            case .rows(let group, let key): try scrubRows(of: group, from: key)
            case .records(let group, let key): try comparePieces(of: group, after: key)
            case .log(let group): try scrubLog(of: group)
            }
            guard let next = place.next(of: groups) else { break }
            place = next
        }
        note(nil)
        environment.metrics.scrubPasses.add(1)
        environment.metrics.scrubEndedAt.set(Int(wallClockMicroseconds() / 1_000_000))
    }

    /// Without the note the next start reads again what this one has read. So it does where something is damaged: it
    /// has to find that again, and it may stand before the place.
    private func note(_ place: ScrubPlace?) {
        let isDamaged = environment.stores.keys.contains(where: environment.stateGuard.isDamaged)
        try? ScrubPlace.write(isDamaged ? nil : place, in: environment.path, keys: environment.keys)
        notedAt.store(monotonicNanoseconds(), ordering: .relaxed)
    }

    /// Spread over the interval rather than as fast as it may: requests, and who pays for the processor, notice less.
    private func bytesPerSecond() -> Int {
        let tables = environment.engine.tables.reduce(0) { $0 + $1.bytes }
        let pass = Double(max(tables, Self.tableBytesMin)) * Double(Self.passOverTables)
        let even = pass / (Double(environment.interval.nanoseconds) / 1e9)
        return min(environment.bytesPerSecond, max(Int(even), Self.bytesPerSecondMin))
    }

    private func rest(until time: UInt64) throws(Stopped) {
        var nothing: [Never] = []
        while monotonicNanoseconds() < time {
            guard mailbox.take(into: &nothing, until: time) else { throw Stopped() }
        }
        if mailbox.hasClosed { throw Stopped() }
    }

    /// Counts what has been read since `start`, and rests for as long as the rate asks for.
    ///
    /// - Parameter place: where the next start is to go on.
    private func rest(
        afterReading bytes: Int, since start: UInt64, at place: ScrubPlace
    ) throws(Stopped) {
        environment.metrics.scrubbedBytes.add(bytes)
        let now = monotonicNanoseconds()
        let atRate = UInt64(Double(bytes) / Double(pace.load(ordering: .relaxed)) * 1e9)
        if now >= notedAt.load(ordering: .relaxed) + Self.noteInterval { note(place) }
        do throws(Stopped) {
            try rest(until: max(start + atRate, now + (now - start) * Self.restFactor))
        } catch {
            note(place)
            throw error
        }
    }

    private func scrubTables(after number: UInt64) throws(Stopped) {
        let begun = monotonicNanoseconds()
        let tables = environment.engine.tables.filter { $0.number > number }
        for table in tables.sorted(by: { $0.number < $1.number }) {
            let start = monotonicNanoseconds()
            try scrub(table)
            try rest(
                afterReading: table.bytes, since: start, at: .tables(after: table.number))
        }
        // What has been met since this start may be in those that an earlier one has read.
        if number == 0 { environment.stateGuard.hasReadAllTables(since: begun) }
    }

    /// Only what the table itself says is held against it: a node without file descriptors or memory has a
    /// sound state.
    private func scrub(_ table: RocksDBEngine.TableFile) throws(Stopped) {
        for number in 1...Self.triesMax {
            do throws(StorageError) {
                return try environment.engine.verify(table)
            } catch {
                // A device that refuses to read is as bad as one that reads something else.
                let isDamage =
                    switch error {
                    case .corruption: true
                    case .inputOutput(let what):
                        number == Self.triesMax && what.contains(Self.unreadable)
                    case .noSpace, .locked, .incompatible: false
                    }
                if isDamage {
                    return environment.stateGuard.foundInEngine("a table file is damaged: \(error)")
                }
                environment.logger.warning(
                    "failed to verify a table file", metadata: ["error": "\(error)"])
            }
            try rest(until: monotonicNanoseconds() + Self.retryPause)
        }
    }

    private func scrubRows(of group: GroupID, from first: Bytes) throws(Stopped) {
        guard let store = environment.stores[group] else { return }
        let (begun, generation) = (monotonicNanoseconds(), store.generation)
        var place: Bytes? = first
        while let from = place {
            guard store.trust != .distrusted, store.generation == generation else { return }
            let start = monotonicNanoseconds()
            let check: RecordStore.RowCheck
            do throws(RecordStoreError) {
                check = try store.checkRows(from: from, bytesTarget: Self.pieceBytes)
            } catch {
                let what = "a row is damaged"
                guard environment.stateGuard.failed(error, in: group, of: generation, what) else {
                    throw Stopped()
                }
                return
            }
            place = check.next
            try rest(afterReading: check.bytes, since: start, at: .rows(group, from: from))
        }
        if first.isEmpty { environment.stateGuard.hasReadAll(of: group, since: begun) }
    }

    private func comparePieces(of group: GroupID, after first: Bytes) throws(Stopped) {
        guard let store = environment.stores[group] else { return }
        var after = first
        while environment.board.status(of: group)?.role == .leader, store.trust == .trusted {
            // The others read what is compared, too: they must come along.
            guard environment.metrics.piecesCompared.value < DigestExchange.comparisonsMax else {
                try rest(until: monotonicNanoseconds() + 100_000_000)
                continue
            }
            let start = monotonicNanoseconds()
            let found: (piece: KeyPiece, digest: LogicalDigest, bytes: Int)?
            let generation = store.generation
            do throws(RecordStoreError) {
                found = try store.makeReader(once: true).nextPiece(
                    after: after, bytesTarget: Self.pieceBytes)
            } catch {
                let what = "a record is damaged"
                guard environment.stateGuard.failed(error, in: group, of: generation, what) else {
                    throw Stopped()
                }
                return
            }
            guard let found else { return }
            environment.exchange.postRegardless(.compare(group, found.piece, found.digest))
            try rest(afterReading: found.bytes, since: start, at: .records(group, after: after))
            after = found.piece.through
            if after.isEmpty { return }
        }
    }

    /// Where the log is damaged, what stands there is in the state long since: the log begins anew behind
    /// it, and a member that still needs it gets a snapshot.
    private func scrubLog(of group: GroupID) throws(Stopped) {
        // Without a state that can be trusted the log may be all that there is.
        guard environment.stores[group]?.trust != .distrusted,
            let last = environment.log.lastEntries(beforeNewest: 0)[group]
        else { return }
        var next = environment.log.bounds(of: group).first
        while next <= last {
            let start = monotonicNanoseconds()
            let entries: [LogEntry]
            do throws(LogError) {
                entries = try environment.log.entries(
                    of: group, from: next, through: last, maxBytes: Self.pieceBytes)
            } catch {
                // Cut off meanwhile, most likely.
                if case .corruption = error {
                    environment.metrics.damageFound.add(1)
                    environment.trimmer.letGoOfDamage(in: group, "\(error)")
                }
                return
            }
            guard let read = entries.last else { return }
            next = read.index.next
            let bytes = entries.reduce(0) { $0 + $1.payloadBytes }
            try rest(afterReading: bytes, since: start, at: .log(group))
        }
    }
}
