import Consensus
import MultiRaft
import Primitives
import RecordModel
import RecordStore
import ReplicatedLog
import RocksDBEngine
import Synchronization
import Threading

/// Committed entries of a group on their way to its state machine.
struct ApplyWork: Sendable {
    var group: GroupID
    var range: CommittedRange
}

enum ApplyEvent: Sendable {
    case apply(ApplyWork)
    /// From now on nothing is applied to the group: another state is about to take its state's place.
    /// `isHeld` is called once that is so, and must not block.
    case hold(GroupID, isHeld: @Sendable () -> Void)
    /// `restsUntil`: nanoseconds of CLOCK_MONOTONIC until which the group gives way to requests (`Replays`).
    case release(GroupID, restsUntil: UInt64? = nil)
    /// In place of `release`, for a replica that is being erased: the entries that have waited are dropped.
    case discard(GroupID)
}

/// A thread that applies committed entries: those of a group in order, in batches, one engine write each; then it
/// answers this node's clients.
final class Applier: Sendable {
    /// Until an entry that is damaged, or needs a damaged row, is tried again: its contents or another state may
    /// have come.
    private static let stallPause: UInt64 = 1_000_000_000
    /// Waits for the disk that do not shorten a group's next turn: a turn of few entries has nothing to prefetch.
    private static let diskAllowance: UInt64 = 40_000_000
    /// For how long others may give back a damaged entry. They may all have cut it off, and their state takes the
    /// place of this one's only where the entry has not been handed out yet: at the next start.
    private let repairPatience: UInt64

    private let stores: KeyspaceRegistry
    private let repair: LogRepair
    private let lane: ApplyLane
    private let permit: LargeBatchPermit
    private let prefetches: WorkerPool<PrefetchWork>?
    private let consensus: Mailbox<NodeEvent>
    private let takeTurn: @Sendable () -> Void
    private let leases: Mailbox<LeaseEvent>
    private let completions: CompletionTable
    private let remover: Remover
    private let own: NodeID
    private let incarnation: UInt64
    private let metrics: NodeMetrics
    private let watchFeed: WatchFeed
    private let stateGuard: StateGuard
    private let board: StatusBoard
    private let purger: Purger?
    private let marks: AppliedMarks?
    private let fatal: @Sendable (String) -> Void

    /// - Parameter takeTurn: as for `GroupCommitter`.
    init(
        stores: KeyspaceRegistry, repair: LogRepair, lane: ApplyLane,
        prefetches: WorkerPool<PrefetchWork>? = nil,
        consensus: Mailbox<NodeEvent>, takeTurn: (@Sendable () -> Void)? = nil,
        leases: Mailbox<LeaseEvent>,
        completions: CompletionTable, remover: Remover, own: NodeID, incarnation: UInt64,
        metrics: NodeMetrics, watchFeed: WatchFeed, stateGuard: StateGuard, board: StatusBoard,
        purger: Purger? = nil, marks: AppliedMarks? = nil,
        repairPatience: UInt64 = 60_000_000_000, fatal: @escaping @Sendable (String) -> Void
    ) {
        self.stores = stores
        self.repair = repair
        self.lane = lane
        permit = LargeBatchPermit(for: lane)
        self.prefetches = prefetches
        self.consensus = consensus
        self.takeTurn = takeTurn ?? { @Sendable in consensus.wake() }
        self.leases = leases
        self.completions = completions
        self.remover = remover
        self.own = own
        self.incarnation = incarnation
        self.metrics = metrics
        self.watchFeed = watchFeed
        self.stateGuard = stateGuard
        self.board = board
        self.purger = purger
        self.marks = marks
        self.repairPatience = repairPatience
        self.fatal = fatal
    }

    /// The thread's body: returns when the mailbox is closed and empty and all is applied, or after a failure: a state
    /// machine that could not apply an entry must not go on to the next.
    func run() {
        lane.processor.attach()
        var events: [ApplyEvent] = []
        var line = ApplyLine()
        // What has come since for groups that are to be held, or are.
        var held: [GroupID: [ApplyWork]] = [:]
        // Groups that are to be held once what had come before is applied: clients wait for it.
        var holding: [GroupID: @Sendable () -> Void] = [:]
        // Of groups that cannot go on, because of damage.
        var stalled = Stalled()
        var replays = Replays()
        while true {
            let nextTurn = line.groups.lazy.map(replays.resumesAt).min()
            if !lane.mailbox.take(into: &events, until: nextTurn ?? stalled.retryAt) {
                if line.isEmpty { return }
                // The node stops: there are no requests to give way to.
                replays = Replays()
            }
            for (group, works) in stalled.due(monotonicNanoseconds()) {
                line.returned(works, of: group)
            }
            for event in events {
                switch event {
                case .apply(let work):
                    if held[work.group] != nil {
                        held[work.group]?.append(work)
                    } else {
                        line.add(work)
                    }
                case .hold(let group, let isHeld):
                    if held[group] == nil { held[group] = [] }
                    holding[group] = isHeld
                    replays.end(group)
                case .discard(let group): held[group] = nil
                case .release(let group, let restsUntil):
                    holding[group] = nil
                    for work in held.removeValue(forKey: group) ?? [] { line.add(work) }
                    if let restsUntil { replays.begin(group, until: restsUntil) }
                }
            }
            let now = monotonicNanoseconds()
            for group in line.groups where replays.resumesAt(group) <= now {
                guard let work = line.turn(of: group) else { continue }
                let step = replays.contains(group) ? PatientStep() : nil
                guard apply(work, &line, &stalled) else { return }
                if let step { replayed(work, in: step, &replays) }
            }
            for (group, isHeld) in holding where !line.contains(group) {
                holding[group] = nil
                held[group] = stalled.take(group) + (held[group] ?? [])
                isHeld()
            }
        }
    }

    private func replayed(_ work: ApplyWork, in step: PatientStep, _ replays: inout Replays) {
        guard let entries = work.range.entries, let status = board.status(of: work.group) else {
            return
        }
        let turn = Replays.Turn(
            entries: entries.count, through: work.range.through, status: status,
            requests: board.requests(of: work.group), restDue: step.restDue)
        let rest = replays.took(turn, of: work.group, at: monotonicNanoseconds())
        metrics.snapshotRestNanoseconds.add(Int(rest))
    }

    private struct Stalled {
        private var work: [GroupID: [ApplyWork]] = [:]
        private(set) var retryAt: UInt64?
        /// Of each group the damaged entry that it came to last, and when it did.
        private var damage: [GroupID: (index: LogIndex, since: UInt64)] = [:]

        /// - Returns: for how long the group has waited for this entry.
        mutating func wait(for index: LogIndex, of group: GroupID) -> UInt64 {
            let now = monotonicNanoseconds()
            guard let known = damage[group], known.index == index else {
                damage[group] = (index, now)
                return 0
            }
            return now - known.since
        }

        func contains(_ group: GroupID) -> Bool { work[group] != nil }

        mutating func add(_ later: ApplyWork) {
            work[later.group, default: []].append(later)
            if retryAt == nil { retryAt = monotonicNanoseconds() + Applier.stallPause }
        }

        mutating func take(_ group: GroupID) -> [ApplyWork] {
            defer { if work.isEmpty { retryAt = nil } }
            return work.removeValue(forKey: group) ?? []
        }

        mutating func due(_ now: UInt64) -> [(key: GroupID, value: [ApplyWork])] {
            guard let retryAt, retryAt <= now else { return [] }
            self.retryAt = nil
            defer { work = [:] }
            return work.sorted { $0.key < $1.key }
        }
    }

    /// One turn of a group.
    private func apply(
        _ work: ApplyWork, _ line: inout ApplyLine, _ stalled: inout Stalled
    ) -> Bool {
        if stalled.contains(work.group) {
            // Behind what could not be applied.
            stalled.add(Self.work(work.group, work.range.first, work.range.through))
            return true
        }
        lane.activity.begin()
        defer { lane.activity.end() }
        guard let entries = work.range.entries else { return read(work, &line, &stalled) }
        let start = monotonicNanoseconds()
        let waitedBefore = DiskWaits.nanoseconds
        defer {
            let took = monotonicNanoseconds() - start
            let waited = min(DiskWaits.nanoseconds - waitedBefore, Self.diskAllowance, took)
            lane.busyNanoseconds.add(Int(took))
            line.took(took - waited, entries: entries.count, of: work.group)
        }
        guard let prefetches, let store = stores[work.group] else {
            return apply(entries, to: work.group, &stalled)
        }
        var goesOn = false
        prefetches.prefetching(entries, of: store) {
            goesOn = apply(entries, to: work.group, &stalled)
        }
        return goesOn
    }

    /// To be read from the log.
    private static func work(
        _ group: GroupID, _ first: LogIndex, _ through: LogIndex
    ) -> ApplyWork {
        ApplyWork(group: group, range: CommittedRange(first: first, through: through, entries: nil))
    }

    /// Has the first entries of a range that is no longer in memory wait for the group's next turns.
    private func read(
        _ work: ApplyWork, _ line: inout ApplyLine, _ stalled: inout Stalled
    ) -> Bool {
        // A group snapshot will stand for it.
        if stores[work.group]?.trust == .distrusted { return true }
        // What a group snapshot stands for has gone from the log.
        let next = max(work.range.first, stores[work.group]?.appliedIndex.next ?? .zero)
        guard next <= work.range.through else { return true }
        let entries: [LogEntry]
        do throws(LogError) {
            entries = try repair.log.entries(
                of: work.group, from: next, through: work.range.through,
                maxBytes: ApplyLine.turnBytes)
        } catch {
            // Let go of meanwhile: nothing is applied to the group any more, or nothing takes its entries.
            if case .unavailable = error, stores[work.group]?.trust ?? .distrusted == .distrusted {
                return true
            }
            guard stateGuard.hasOtherMembers,
                repair.begin(
                    after: error, in: work.group, from: next, through: work.range.through),
                stalled.wait(for: next, of: work.group) <= repairPatience
            else {
                fatal(
                    "group \(work.group): committed entry \(next) cannot be read: \(error). "
                        + "Restart the node: it then checks the whole log and reports how to recover"
                )
                return false
            }
            stalled.add(Self.work(work.group, next, work.range.through))
            return true
        }
        guard let last = entries.last else {
            fatal("group \(work.group): the log returned no entries from \(next)")
            return false
        }
        var works = [ApplyWork(work.group, entries)]
        if last.index < work.range.through {
            works.append(Self.work(work.group, last.index.next, work.range.through))
        }
        line.returned(works, of: work.group)
        return true
    }

    private func apply(
        _ entries: [LogEntry], to group: GroupID, _ stalled: inout Stalled
    ) -> Bool {
        guard let last = entries.last else { preconditionFailure("no entries for group \(group)") }
        guard let store = stores[group] else {
            // A group without records (`NodeConfiguration.idleGroups`): nothing takes its entries.
            consensus.postRegardless(
                .applied(AppliedReport(group: group, through: last.index, term: last.term)))
            consensus.postRegardless(.persisted(group, through: last.index))
            return true
        }
        marks?.willApply(last, in: group)
        var rest = entries[...]
        // Of a state that is wrong nothing follows, and nobody is answered from it.
        while !rest.isEmpty, store.trust != .distrusted {
            defer { permit.release() }
            let applied: [AppliedEntry]
            let start = monotonicNanoseconds()
            do throws(RecordStoreError) {
                let changes: ShardChanges
                var erases: Bool = false
                (applied, changes) = try store.applySome(
                    rest, capturing: watchFeed.isWatched(group),
                    isLarge: { [permit] in permit.acquire() }
                ) {
                    erases = true
                    purger?.add(store.keyspace)
                }
                // Again, because a purge may have begun before the commit.
                if erases { purger?.add(store.keyspace) }
                // Before any client is answered: what it has been told of is no news to its
                // watchers.
                watchFeed.post(changes, of: group)
            } catch {
                let what = "entry \(last.index) or one before it cannot be applied"
                guard stateGuard.failed(error, in: group, what) else { return false }
                stalled.add(Self.work(group, store.appliedIndex.next, last.index))
                return true
            }
            metrics.engineCommit.observe(nanoseconds: monotonicNanoseconds() - start)
            completions.applyStarts.withLock { $0[group] = start }
            answer(
                applied, of: group, store,
                isNews: group == .system && !rest.allSatisfy(Self.appendsAuditBlock))
            rest = rest.drop { $0.index <= store.appliedIndex }
        }
        return true
    }

    /// Each member appends several a second under load, and no background loop needs to hear of them, or of the
    /// notes that they are copied (docs/formats/access.md).
    private static func appendsAuditBlock(_ entry: LogEntry) -> Bool {
        guard case .command(let bytes) = entry.payload,
            case .operation(.txn(let txn))? = (try? Command(decoding: bytes))?.body,
            case .put(let put)? = txn.success.first
        else { return false }
        return put.key.starts(with: "audit/block/".utf8)
            || put.key.starts(with: "audit/copied".utf8)
    }

    private func answer(
        _ applied: [AppliedEntry], of group: GroupID, _ store: RecordStore, isNews: Bool
    ) {
        // Before anybody is answered: a keep-alive may follow a grant at once.
        let leaseChanges = applied.flatMap(\.leaseChanges)
        if !leaseChanges.isEmpty { leases.postRegardless(.changed(group, leaseChanges)) }
        var sequences: [UInt64] = []
        let now = monotonicNanoseconds()
        for entry in applied {
            if !entry.auditEvents.isEmpty {
                AuditLog(logger: stateGuard.logger).applied(entry, in: store.keyspace)
            }
            switch entry.outcome?.result {
            case .success(.compacted), .success(.retained), .success(.held):
                remover.floorRose(in: group)
            default: break
            }
            guard let id = entry.proposalID, let outcome = entry.outcome, id.node == own,
                id.incarnation == incarnation
            else { continue }
            sequences.append(id.sequence)
            completions.take(id.sequence, appliedAt: now)?(.success(outcome))
        }
        consensus.postSilently(
            .applied(
                AppliedReport(
                    group: group, through: store.appliedIndex, term: store.appliedTerm,
                    sequences: sequences,
                    newestStamp: store.newestTimestamp.microseconds &+ 1)))
        if isNews { consensus.postSilently(.systemChanged) }
        takeTurn()
    }
}
