import Consensus
import Logging
import MultiRaft
import Primitives
import RecordModel
import StoreAPI
import Threading
import TransportSecurity
import WireProtocol

/// The turns around `MultiRaft`, which owns every Raft group of the node and decides everything: each tells
/// it all events that wait, and performs what comes back, once, in the order that `NodeEffects` states.
///
/// Belongs to `Turns`, which lets one thread at a time in.
final class ConsensusLoop: TurnTaking {
    /// What the loop needs of the rest of the node.
    struct Environment: Sendable {
        var log: Mailbox<AppendBatch>
        var apply: ApplyLanes
        var reads: LoopReads
        var fetches: Mailbox<FetchWork>
        var leases: Mailbox<LeaseEvent>
        var snapshotSource: Mailbox<SnapshotSource.Event>
        var snapshotFetcher: Mailbox<SnapshotFetcher.Event>
        var transport: PeerTransport
        var completions: CompletionTable
        var board: StatusBoard
        var metrics: NodeMetrics
        var logger: Logger
        var stateGuard: StateGuard
        var clock: ClusterClock
        /// Nanoseconds between two ticks.
        var tick: UInt64
        /// How long a request may wait.
        var requestNanoseconds: UInt64
        /// The groups that clients know at the start.
        var served: Set<GroupID>
        /// Group 0 has applied something or changed its leader, or a group has changed its members.
        var membershipChanged: @Sendable () -> Void
        /// Whether the cluster could replace this member if it is quarantined.
        var mayRebuild: @Sendable () -> Bool = { false }
        /// The node cannot go on.
        var fatal: @Sendable (String) -> Void
    }

    private let environment: Environment
    /// Groups that clients know, whose state goes to the board.
    private var served: Set<GroupID>
    private var multi: MultiRaft
    /// Who waits for which read.
    private var readers: [UInt64: ReadWaiter] = [:]
    private var confirmations: [UInt64: ConfirmWaiter] = [:]
    private var nextRead: UInt64 = 1
    private var led: Set<GroupID> = []
    /// Who waits for leadership to be handed over; one for each group, as Raft has it.
    private var transfers: [GroupID: LeaderTransfer] = [:]
    /// Groups of which this node's disk has forgotten something: it takes no part in them.
    private var quarantined: Set<GroupID> = []
    /// Set once every group is quarantined: when the node exits, in monotonic nanoseconds, and why.
    private var pendingExit: (time: UInt64, reason: String)?
    /// The statuses on the board.
    private var published: [GroupID: GroupStatus] = [:]
    /// The sum of their entries that are not applied here yet.
    private var unapplied: UInt64 = 0
    /// When the first tick falls that is not counted yet.
    private var tickAt: UInt64
    /// Ticks from there on that only count (`MultiRaft.quietTicks`): no turn is due for them.
    private var quietTicks = 0
    private(set) var isBusy = false
    private var lateness = Lateness()

    /// Ticks that are made up for after a pause of the machine, behind the events that have come meanwhile. Others
    /// have moved on, and hurrying would only depose them; and for how many ticks this node refuses votes is what a
    /// leader's lease counts on.
    ///
    /// Quiet ticks are made up for besides, and take nothing from that: they are counted before the events, so none
    /// of them counts against a promise that an event of the same turn leads to; and never before their time, so
    /// none shortens an earlier promise.
    static let ticksAtOnceMax = 3
    /// Entries and reads under way beyond which the node is busy: so many cost least in batches, which gather
    /// while a thread is woken.
    private static let requestsMax: UInt64 = 8
    /// With more groups a turn may be long.
    private static let groupsMax = 64
    /// So are those that bring a member what it has missed: bytes of entries sent in one.
    private static let entryBytesMax = 256 << 10

    init(environment: Environment, multi: MultiRaft) {
        self.environment = environment
        served = environment.served
        self.multi = multi
        self.multi.semantics = { Command.semantics(ofEncoded: $0) }
        self.multi.addsData = { (try? Command(decoding: $0))?.body.takesSpace ?? true }
        tickAt = monotonicNanoseconds() + environment.tick
        self.multi.started()
    }

    var nextTick: UInt64 {
        min(tickAt + UInt64(quietTicks) * environment.tick, pendingExit?.time ?? .max)
    }

    func take(_ events: [NodeEvent]) {
        let due: UInt64 = nextTick
        if quietTicks > 0 { tick(atMost: quietTicks, until: monotonicNanoseconds()) }
        for event in events { handle(event) }
        let now = monotonicNanoseconds()
        if now >= due + environment.tick { lateness.add(due..<now) }
        tick(atMost: Self.ticksAtOnceMax, until: now)
        if now >= tickAt {
            environment.metrics.heartbeatDelays.add(1)
            multi.skippedTicks(1 + Int((now - tickAt) / environment.tick))
            tickAt = monotonicNanoseconds() + environment.tick
        }
        endTurn()
        // Behind the effects: what could not be sent waits for the next tick.
        quietTicks = multi.quietTicks()
        if let exit = pendingExit, now >= exit.time {
            pendingExit = nil
            environment.fatal(exit.reason)
        }
    }

    private func tick(atMost ticksMax: Int, until now: UInt64) {
        var ticks = 0
        while now >= tickAt && ticks < ticksMax {
            multi.ticked(now: Self.now)
            tickAt += environment.tick
            ticks += 1
        }
    }

    private func handle(_ event: NodeEvent) {
        switch event {
        case .propose(let proposal): multi.propose(proposal)
        case .read(let group, let waiter):
            readers[nextRead] = waiter
            multi.read(
                nextRead, of: group, deadline: MonotonicTime(nanoseconds: waiter.deadline))
            nextRead += 1
        case .confirm(let group, let waiter):
            confirmations[nextRead] = waiter
            multi.read(
                nextRead, of: group, deadline: MonotonicTime(nanoseconds: waiter.deadline))
            nextRead += 1
        case .peer(let batch, let from): multi.received(batch, from: from)
        case .durable(let tickets): multi.durable(tickets)
        case .applied(let report):
            // Perhaps of a snapshot of which consensus was not told.
            if quarantined.contains(report.group) { return }
            multi.applied(report)
        case .systemChanged: environment.membershipChanged()
        case .fetched(let group, let entries): multi.fetched(group, entries)
        case .transfer(let group, let transfer): begin(transfer, of: group)
        case .wakeDeadline(let group, let time): setWakeDeadline(group, time)
        case .persisted(let group, let index):
            // A snapshot may be on disk before consensus hears of it.
            let known = multi.appliedIndex(of: group) ?? .zero
            multi.persisted(group, through: min(index, known))
        case .truncationWanted(let group, let spare, let surplus):
            multi.truncationWanted(group, spare: spare, surplus: surplus)
        case .snapshotMade(let group, let id, let index):
            // Made of a snapshot that is installed, and of which consensus has not heard: another try
            // finds both in step.
            let handed = multi.group(group)?.handedIndex ?? .zero
            multi.snapshotMade(group, id, at: index.flatMap { $0 <= handed ? $0 : nil })
        case .snapshotEnded(let group, let id, let outcome):
            if quarantined.contains(group) {
                // Nothing would bring the new state on.
                return environment.stateGuard.quarantined(group)
            }
            multi.snapshotEnded(group, id, outcome)
            if group == .system, outcome == .installed { environment.membershipChanged() }
        case .opened(let raft, let done):
            served.insert(raft.group)
            multi.add(raft)
            done()
        case .closed(let group, let done):
            remove(group)
            done()
        case .tell(let body): body(&multi)
        }
    }

    private func remove(_ group: GroupID) {
        // The effects of this turn so far may name the group.
        endTurn()
        multi.remove(group)
        served.remove(group)
        environment.board.remove(group)
        transfers.removeValue(forKey: group)?.done(.failure(.failed))
        led.remove(group)
        unapplied -= published.removeValue(forKey: group)?.unappliedEntries ?? 0
        quarantined.remove(group)
        environment.metrics.groupsQuarantined.set(quarantined.count)
    }

    /// At the first tick that is not before the time.
    private func setWakeDeadline(_ group: GroupID, _ time: MonotonicTime?) {
        let now = monotonicNanoseconds()
        multi.setWakeDeadline(
            group,
            atTick: time.map { time in
                let wait = time.nanoseconds > now ? time.nanoseconds - now : 0
                return multi.ticks + wait / environment.tick + 1
            })
    }

    private func begin(_ transfer: LeaderTransfer, of group: GroupID) {
        let members = multi.group(group)?.configuration.members ?? []
        guard let target = members.first(where: { $0.node == transfer.target }) else {
            return transfer.done(.failure(.badTarget))
        }
        // Asked twice, or to hand over to itself: both are done already.
        if multi.group(group)?.leader == target.replica { return transfer.done(.success(())) }
        switch multi.transfer(group, to: target.replica) {
        case .begun: transfers[group] = transfer
        case .refused(.notLeader): transfer.done(.failure(.notLeader))
        case .refused(.ineligible), .refused(.noTarget): transfer.done(.failure(.badTarget))
        case .refused(.transferInProgress): transfer.done(.failure(.failed))
        }
    }

    private func endTurn() {
        perform(multi.endTurn(now: Self.now, wallClock: environment.clock.now()))
    }

    /// Others elect a leader while this machine is suspended: its lease must run out meanwhile.
    private static var now: MonotonicTime { MonotonicTime(nanoseconds: enduringNanoseconds()) }

    private func perform(_ effects: NodeEffects) {
        // First: clients wait for it, and what leaves in the same turn mostly tells followers of the commit.
        for range in effects.apply {
            environment.apply.postRegardless(
                .apply(ApplyWork(group: range.group, range: range.value)))
        }
        for part in environment.transport.send(effects.outgoing) {
            multi.undelivered(part.messages, to: part.to)
        }
        if let append = effects.append { environment.log.postRegardless(append) }
        for fetch in effects.fetches {
            environment.fetches.postRegardless(FetchWork(group: fetch.group, request: fetch.value))
        }
        for ready in effects.readsReady { serve(ready) }
        if !effects.readsFailed.isEmpty { fail(effects.readsFailed) }
        for failed in effects.proposalsFailed {
            environment.metrics.proposalsFailed.add(1)
            environment.completions.take(failed.id)?(.failure(reason(failed.failure)))
        }
        for request in effects.snapshotRequests {
            environment.snapshotSource.postRegardless(.make(request.group, request.value.id))
        }
        for fetch in effects.snapshotFetches {
            environment.snapshotFetcher.postRegardless(.fetch(fetch.group, fetch.value))
        }
        if effects.hasNews { report(effects) }
        publish(effects)
    }

    /// Whose write got no answer while a zone is missing is told so. Members stand alike in all groups.
    private func reason(_ failure: RequestFailure) -> NodeError {
        guard failure == .outcomeUnknown,
            let standing = multi.zoneStanding(of: .system), standing.holdsCommit
        else { return NodeError(failure) }
        return .zonesMissing(needed: standing.rule.zonesNeeded)
    }

    /// A read that has timed out is reported as overload if this member's own lack of CPU time explains that.
    private func fail(_ reads: [FailedRequest]) {
        var isOverloaded: [GroupID: Bool] = [:]
        for read in reads {
            let (group, isLate): (GroupID, Bool) = (read.group, read.failure == .readTimedOut)
            if isLate, isOverloaded[group] == nil { isOverloaded[group] = lacksTime(for: group) }
            fail(
                read.id,
                isLate && isOverloaded[group] == true ? .overloaded : NodeError(read.failure))
        }
    }

    private func lacksTime(for group: GroupID) -> Bool {
        if lateness.isHigh(at: monotonicNanoseconds(), within: environment.requestNanoseconds) {
            return true
        }
        guard let report = multi.report(on: group), report.outline.leader != nil else {
            return false
        }
        return report.appliedIndex < report.outline.commitIndex
            && environment.apply.isBusy(with: group)
    }

    private func fail(_ read: UInt64, _ error: NodeError) {
        readers.removeValue(forKey: read)?.run(.failure(error))
        confirmations.removeValue(forKey: read)?.run(.failure(error))
    }

    private func serve(_ ready: InGroup<[UInt64]>) {
        var waiters: [ReadWaiter] = []
        waiters.reserveCapacity(ready.value.count)
        var asked: UInt64 = 0
        for id in ready.value {
            if let waiter = readers.removeValue(forKey: id) {
                asked = max(asked, waiter.asked)
                waiters.append(waiter)
            } else {
                confirmations.removeValue(forKey: id)?.run(.success(()))
            }
        }
        environment.metrics.readIndexesServed.add(1)
        if waiters.isEmpty { return }
        environment.board.freshness.applied(readAskedAt: asked, of: ready.group)
        environment.reads.post(waiters, of: ready.group)
    }

    private func publish(_ effects: NodeEffects) {
        for id in effects.touched {
            let before: GroupStatus? = published[id]
            guard before != nil || served.contains(id), let report = multi.report(on: id) else {
                continue
            }
            let status = GroupStatus(report)
            if status == before { continue }
            published[id] = status
            environment.board.update(status, of: id)
            unapplied -= before?.unappliedEntries ?? 0
            unapplied += status.unappliedEntries
        }
        let (groups, asleep, counters) = multi.tally()
        let underWay: UInt64 = unapplied + UInt64(readers.count + confirmations.count)
        let entryBytes = effects.outgoing.reduce(0) { sum, batch in
            sum + batch.messages.messages.reduce(0) { $0 + $1.entryBytes }
        }
        isBusy =
            underWay > Self.requestsMax || groups > Self.groupsMax
            || entryBytes > Self.entryBytesMax
        environment.metrics.groups.set(groups)
        environment.metrics.groupsAsleep.set(asleep)
        environment.metrics.groupsLed.set(led.count)
        environment.metrics.groupTicks.set(Int(counters.groupTicks))
        environment.metrics.groupWakes.set(Int(counters.wakes))
        environment.metrics.peerBatches.set(Int(counters.batchesSent))
        environment.metrics.raftMessages.set(Int(counters.messagesSent))
    }

    /// Answers everybody who still waits: what was never sent certainly did not happen.
    func stop() {
        let effects = multi.stopped()
        for failed in effects.proposalsFailed {
            environment.completions.take(failed.id)?(.failure(NodeError(failed.failure)))
        }
        for failed in effects.readsFailed { fail(failed.id, NodeError(failed.failure)) }
        for transfer in transfers.values { transfer.done(.failure(.failed)) }
        transfers = [:]
    }
}

extension ConsensusLoop {
    /// What an operator may want to know.
    @inline(never)
    private func report(_ effects: NodeEffects) {
        let logger = environment.logger
        for change in effects.roleChanges {
            environment.metrics.leaderChanges.add(1)
            if served.contains(change.group) {
                let leader = change.value.leader.flatMap { multi.node(of: $0, in: change.group) }
                environment.leases.postRegardless(
                    .role(change.group, change.value, leader: leader))
            }
            if change.value.role == .leader {
                led.insert(change.group)
            } else {
                led.remove(change.group)
            }
            // Thousands of groups may change at once: those that clients know are told by name.
            logger.log(
                level: served.contains(change.group) ? .info : .debug, "role changed",
                metadata: [
                    "group": "\(change.group)", "term": "\(change.value.term)",
                    "role": "\(change.value.role)",
                    "leader": "\(change.value.leader.map(\.description) ?? "none")",
                ])
        }
        for change in effects.configurationChanges {
            logger.notice(
                "configuration changed",
                metadata: [
                    "group": "\(change.group)", "index": "\(change.value.index)",
                    "voters": "\(change.value.configuration.voters.incoming)",
                    "leaving": "\(change.value.configuration.voters.outgoing)",
                    "learners": "\(change.value.configuration.learners)",
                    "zones": "\(change.value.configuration.zoneRule.zonesNeeded)",
                ])
        }
        if !effects.configurationChanges.isEmpty
            || effects.roleChanges.contains(where: { $0.group == .system || $0.group.isPlaced })
        {
            environment.membershipChanged()
        }
        for ended in effects.transfersEnded {
            if let transfer = transfers.removeValue(forKey: ended.group) {
                if case .done = ended.value {
                    transfer.done(.success(()))
                } else {
                    transfer.done(.failure(.failed))
                }
            }
            logger.notice(
                "transfer of leadership ended",
                metadata: [
                    "group": "\(ended.group)",
                    "result": "\(ErrorText.describe(value: ended.value))",
                ])
        }
        for alarm in effects.alarms {
            let metadata: Logger.Metadata = [
                "group": "\(alarm.group)", "alarm": "\(ErrorText.describe(value: alarm.value))",
            ]
            switch alarm.value {
            case .raised(.zoneRuleUnmet):
                logger.error(
                    "writes wait for a zone: start its members, or see \"spinectl zones override\"",
                    metadata: metadata)
            case .raised(.zoneRuleOverridden):
                logger.error(
                    "the zone rule is overridden: acknowledged writes may be lost with one zone",
                    metadata: metadata)
            case .raised(.entriesDamaged):
                logger.error(
                    "no reachable member has an intact copy of the damaged entries; start the members that are down",
                    metadata: metadata)
            case .raised(.stalled), .lowered(.stalled): break  // `StallMonitor` reports them.
            default: logger.warning("alarm", metadata: metadata)
            }
        }
        environment.metrics.stalls.report(effects, served: served, environment.apply, to: logger)
        for change in effects.nodeChanges { report(change) }
        for fault in effects.faults {
            // A replica that joins knows only the founders and its leader at first, and asks another source.
            if case .noAddress(let group, let replica) = fault {
                logger.info(
                    "a message was dropped, because its replica's address is not known yet",
                    metadata: ["group": "\(group)", "replica": "\(replica)"])
                continue
            }
            environment.metrics.contractBreaches.add(1)
            logger.error(
                "a peer or the log violated the Raft protocol: \(ErrorText.describe(value: fault))")
        }
        for found in effects.quarantined { report(found.value, in: found.group) }
    }

    /// The other groups go on; a node that is left with none ends, unless it can rebuild itself.
    private func report(_ reason: QuarantineReason, in group: GroupID) {
        environment.membershipChanged()
        // One that has been removed has forgotten nothing, and its node leaves by itself.
        if case .removed = reason { return }
        quarantined.insert(group)
        environment.board.quarantine(group)
        environment.metrics.groupsQuarantined.set(quarantined.count)
        environment.stateGuard.quarantined(group)
        if environment.mayRebuild() {
            return environment.logger.critical(
                """
                replica quarantined: this member's disk has lost acknowledged writes; the \
                member rebuilds itself once all other voters are healthy
                """,
                metadata: ["group": "\(group)", "cause": "\(ErrorText.describe(value: reason))"])
        }
        let isLast = served.isSubset(of: quarantined)
        let rest = isLast ? "serves no other group" : "keeps serving its other groups"
        let what =
            "group \(group): this member's disk has lost acknowledged writes "
            + "(\(ErrorText.describe(value: reason))), so it is quarantined in this group, and "
            + "\(rest); "
            + Replacement.steps(for: multi.node)
        if isLast {
            // Peers learn of the quarantine from notices, which are sent asynchronously every election timeout.
            let delay = 2 * UInt64(multi.settings.electionTimeoutTicks) * environment.tick
            pendingExit = (monotonicNanoseconds() + delay, what)
        } else {
            environment.logger.critical("\(what)")
        }
    }

    private func report(_ change: NodeChange) {
        switch change {
        case .lost(let node, let groups):
            environment.logger.notice(
                "node unreachable", metadata: ["node": "\(node)", "groups": "\(groups)"])
        case .heard(let node):
            environment.logger.info("node reachable", metadata: ["node": "\(node)"])
        case .restarted(let node, let incarnation, let groups):
            environment.logger.notice(
                "node restarted",
                metadata: [
                    "node": "\(node)", "incarnation": "\(incarnation)", "groups": "\(groups)",
                ])
        }
    }
}

extension NodeEffects {
    /// Whether `ConsensusLoop.report` has anything to do, which few turns give it.
    fileprivate var hasNews: Bool {
        !(roleChanges.isEmpty && configurationChanges.isEmpty && transfersEnded.isEmpty
            && alarms.isEmpty && stallHandovers.isEmpty && nodeChanges.isEmpty && faults.isEmpty
            && quarantined.isEmpty)
    }
}

extension NodeError {
    init(_ failure: RequestFailure) {
        switch failure {
        case .noLeader: self = .noLeader
        case .overloaded: self = .overloaded
        case .notServing, .stopping: self = .stopping
        case .outcomeUnknown: self = .outcomeUnknown
        case .readTimedOut: self = .readTimedOut
        }
    }
}

extension GroupStatus {
    fileprivate var unappliedEntries: UInt64 {
        lastIndex > appliedIndex ? lastIndex.rawValue - appliedIndex.rawValue : 0
    }

    fileprivate init(_ report: GroupReport) {
        self.init(
            role: report.outline.role, term: report.outline.term, leader: report.outline.leader,
            leaderNode: report.leaderNode, isLearner: report.isLearner,
            commitIndex: report.outline.commitIndex, lastIndex: report.outline.lastIndex,
            appliedIndex: report.appliedIndex)
    }
}
