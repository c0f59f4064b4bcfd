import EarlierTerms
import FHIRCore
import Primitives
import RecordModel
import RecordStore
import StorageEngine
import StoreAPI
import WireProtocol

/// One keyspace in memory: the state machine that servers run, and beside it what its leader does. A command is
/// applied as it comes, in an entry of its own. Confined to the node's event loop.
///
/// Nothing damages what is in memory, so a failure of the store is a bug, and stops the program.
final class MemoryShard {
    /// There is one leader, for ever.
    static let term = Term(1)
    /// What lets versions go by their age looks this often (`RetentionScheduler.letGoRegularly`).
    private static let retentionInterval: UInt64 = 5_000_000_000

    let keyspace: KeyspaceID
    let store: RecordStore
    let clock: MemoryClock
    private var index = LogIndex.zero
    private var leases: LeaseClock
    private var leaseAnswers: [UInt64: LeaseAnswer] = [:]
    private var lastToken: UInt64 = 0
    private var retentionDue: MonotonicTime
    /// What reads see that may be old; nil: all there is.
    private var past: (reader: RecordReader, since: MonotonicTime)?
    var hub: WatchHub
    var watchStreams: [WatchStreamID: any WatchSubscriber] = [:]
    /// By the ids of their streams.
    var feeds: [UInt64: MemoryFeed] = [:]

    init(_ keyspace: KeyspaceID, _ engine: MemoryEngine, _ clock: MemoryClock) {
        self.keyspace = keyspace
        self.clock = clock
        store = Self.sound { () throws(RecordStoreError) in
            try RecordStore(
                engine: engine, group: keyspace.group, keyspace: keyspace, retiredTerms: .fhir)
        }
        let now = clock.now
        leases = LeaseClock(leases: [], now: now)
        retentionDue = MonotonicTime(nanoseconds: now.nanoseconds + Self.retentionInterval)
        hub = WatchHub(
            revision: store.watchableRevision, compactRevision: store.watchableCompactRevision,
            progressNanoseconds: 600_000_000_000, seed: UInt64(keyspace.rawValue))
        // As a new leader's first: leases are kept by whoever leads in the term applied last.
        _ = append(.empty)
        perform(leases.leadershipBegan(in: Self.term, now: now))
    }

    static func sound<Value>(_ body: () throws(RecordStoreError) -> Value) -> Value {
        do throws(RecordStoreError) { return try body() } catch {
            preconditionFailure("the store in memory has failed: \(error)")
        }
    }

    // MARK: Commands

    /// Applies a command, and what follows from it. Watchers are told before its client is answered.
    func apply(_ body: Command.Body, by actor: String? = nil) -> CommandOutcome {
        let id = ProposalID(
            node: MemoryNode.member, incarnation: 1, sequence: index.next.rawValue)
        let command = Command(id: id, body: body, actor: actor).encode()
        let applied = append(.command(command), semantics: Command.semantics(ofEncoded: command))
        guard let outcome = applied.outcome else {
            preconditionFailure("a command was applied without an outcome")
        }
        for change in applied.leaseChanges { perform(leases.changed(change, now: clock.now)) }
        switch outcome.result {
        case .success(.compacted), .success(.retained), .success(.held): removeSuperseded()
        default: break
        }
        return outcome
    }

    private func append(_ payload: LogEntry.Payload, semantics: SemanticsLevel = .first)
        -> AppliedEntry
    {
        index = index.next
        let entry = LogEntry(
            term: Self.term, index: index,
            timestamp: store.newestTimestamp.next(wallClock: clock.wallMicroseconds),
            semantics: semantics, payload: payload)
        let (applied, changes) = Self.sound { () throws(RecordStoreError) in
            try store.applySome([entry], capturing: true)
        }
        hub.applied(changes)
        guard let first = applied.first else {
            preconditionFailure("entry \(index) was taken for a replay")
        }
        return first
    }

    private func removeSuperseded() {
        while !Self.sound({ () throws(RecordStoreError) in try store.removeSuperseded() }).isDone {}
    }

    /// Checks a client's command as a member does, then applies it.
    func submit(_ body: Command.Body, by actor: String?) -> Result<CommandOutcome, NodeError> {
        let refusal = body.resourceWriteRefusal(in: keyspace, retiredTerms: .fhir) {
            ResourceKey($0) != nil
        }
        return refusal.map { .failure(.refused($0)) } ?? .success(apply(body, by: actor))
    }

    // MARK: Reads

    func makeReader() -> RecordReader {
        Self.sound { () throws(RecordStoreError) in try store.makeReader() }
    }

    func fallBehind() {
        guard past == nil else { return }
        past = (reader: makeReader(), since: clock.now)
    }

    func catchUp() { past = nil }

    /// - Returns: besides, how old at most what it sees is.
    func makeReader(
        seeing consistency: ReadConsistency
    ) -> (reader: RecordReader, staleness: Duration) {
        guard let past else { return (makeReader(), .zero) }
        let age = clock.now.nanoseconds - past.since.nanoseconds
        switch consistency {
        case .linearizable: return (makeReader(), .zero)
        case .within(let bound) where Duration.nanoseconds(age) > bound:
            return (makeReader(), .zero)
        case .within, .applied: return (past.reader, .nanoseconds(age))
        }
    }

    func read<Value>(
        _ body: (RecordReader) throws(RecordReadFailure) -> Value,
        refused: (CommandRefusal) -> EtcdError = { EtcdError($0) }
    ) throws(EtcdError) -> Value {
        do throws(RecordReadFailure) {
            return try body(makeReader())
        } catch {
            switch error {
            case .refused(let refusal): throw refused(refusal)
            case .store(let failure):
                preconditionFailure("the store in memory has failed: \(failure)")
            }
        }
    }

    // MARK: Leases and time

    /// - Returns: the seconds that the lease, or session, has from now on; nil: it is not there.
    func keepAlive(_ lease: LeaseID) -> Int64? {
        lastToken += 1
        perform(
            leases.keptAlive(lastToken, lease, confirmedIn: store.appliedTerm, now: clock.now))
        // What it may have to wait for is applied at once.
        guard case .renewed(let seconds)? = leaseAnswers.removeValue(forKey: lastToken) else {
            return nil
        }
        return seconds
    }

    /// - Returns: nil if the lease does not exist.
    func timeToLive(of lease: LeaseID) -> (left: Int64, granted: Int64)? {
        let standing = leases.remaining(of: lease, confirmedIn: store.appliedTerm, now: clock.now)
        guard case .left(let seconds, let granted) = standing else { return nil }
        return (seconds, granted)
    }

    private func perform(_ effects: [LeaseEffect]) {
        for effect in effects {
            switch effect {
            case .answer(let token, let answer): leaseAnswers[token] = answer
            case .propose(let command):
                if case .failure = apply(.lease(command)).result {
                    perform(leases.proposalFailed(command, now: clock.now))
                }
            }
        }
    }

    /// Does what is due, and tells watchers and feeds what there is.
    ///
    /// - Returns: when to come again, if nothing else happens.
    func settle() -> MonotonicTime {
        let now = clock.now
        while let due = leases.nextTime, due <= now { perform(leases.advanced(now: now)) }
        if retentionDue <= now {
            retentionDue = MonotonicTime(nanoseconds: now.nanoseconds + Self.retentionInterval)
            letGo()
        }
        let progressDue = hub.ticked(now)
        tellWatchers()
        let feedsDue = tellFeeds(now)
        return [leases.nextTime, progressDue, feedsDue].compactMap(\.self).reduce(
            retentionDue, min)
    }

    /// What is kept for a time only.
    private func letGo() {
        let mayGo = try? makeReader().wouldLetGo(at: clock.wallMicroseconds)
        if mayGo == true { _ = apply(.retention(.advance)) }
    }
}
