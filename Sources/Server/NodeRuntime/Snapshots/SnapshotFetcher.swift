import Consensus
import Logging
import MultiRaft
import PeerProtocol
import Primitives
import RecordModel
import RecordStore
import Threading
import WireProtocol

/// The thread that takes other replicas' states when this node's are too far behind: it asks for one
/// part after another, gathers them in files beside the engine, and lets the whole take the place of
/// the group's state at once. What is under way at a time is one part of each group; a part that does
/// not come is asked for again, from the same place.
///
/// Confined to its thread: made there, never passed on.
final class SnapshotFetcher {
    enum Event: Sendable {
        case fetch(GroupID, SnapshotFetch)
        case found(SnapshotPartFound, from: NodeID)
        /// The group's replica is being erased.
        case forget(GroupID, done: @Sendable () -> Void)
    }

    struct Environment: Sendable {
        var stores: KeyspaceRegistry
        var mailbox: Mailbox<Event>
        var apply: ApplyLanes
        var consensus: Mailbox<NodeEvent>
        var leases: Mailbox<LeaseEvent>
        var watchFeed: WatchFeed
        var remover: Remover
        var stateGuard: StateGuard
        var metrics: NodeMetrics
        var logger: Logger
        var send: @Sendable (SnapshotMessage, NodeID) -> Void
        /// Bytes that the disk beneath the state has left, those of the reserve included; nil: unknown.
        var bytesLeft: @Sendable () -> UInt64?
        /// Of which so many are not for snapshots.
        var bytesLeftMin: UInt64
        /// Whether the disk and the quota have the space for a group's snapshot of so many bytes.
        var admitsSnapshot: @Sendable (GroupID, Int) -> Bool = { _, _ in true }
        var needsLog: @Sendable (GroupID, RetentionRequester.Need) -> Void = { _, _ in }
        /// Takes all the groups that cannot catch up for lack of disk space.
        var lacksSpace: @Sendable (Set<GroupID>) -> Void = { _ in }
        var purger: Purger?
        var pace = SnapshotPace()
        /// The node cannot go on.
        var fatal: @Sendable (String) -> Void
    }

    /// Until a part that has not come is asked for again.
    private static let retryPause: UInt64 = 3_000_000_000
    /// Until a source that says nothing is given up: another is asked for a snapshot of its own.
    private static let patience: UInt64 = 15_000_000_000
    /// Until the apply thread has come to the end of what it was doing.
    private static let holdPatience: UInt64 = 60_000_000_000
    /// A snapshot that is fetched so soon after an urgent or installed one is urgent from its beginning: with rests the log
    /// would run away from it as well.
    private static let urgencyKept: UInt64 = 600_000_000_000
    /// Until the state guard has given up an engine in which an installation met damage.
    private static let guardPatience: UInt64 = 60_000_000_000

    private struct Fetch {
        var metadata: SnapshotMetadata
        var source: NodeID
        var incoming: IncomingSnapshot
        /// The part that was asked for, and the question's number.
        var place: Bytes = []
        var question: UInt64 = 0
        /// Nanoseconds of CLOCK_MONOTONIC.
        var askedAt: UInt64 = 0
        var heardAt: UInt64
        var begunAt: UInt64
        var bytes = 0
    }

    private let environment: Environment
    private var pace: SnapshotPace
    private var fetches: [GroupID: Fetch] = [:]
    /// Nanoseconds of CLOCK_MONOTONIC.
    private var urgentUntil: [GroupID: UInt64] = [:]
    private var shortages = SnapshotShortages()
    private var nextQuestion: UInt64
    private var pendingExit: (time: UInt64, reason: String)?

    /// - Parameter firstQuestion: differs between starts, so that a late part fits no other question.
    init(environment: Environment, firstQuestion: UInt64) {
        self.environment = environment
        pace = environment.pace
        nextQuestion = firstQuestion
    }

    func run() {
        var events: [Event] = []
        while environment.mailbox.take(into: &events, until: nextLook),
            !environment.mailbox.hasClosed
        {
            // What came while an installation kept this thread is read before anybody is given up.
            let woke = monotonicNanoseconds()
            for event in events {
                switch event {
                case .fetch(let group, let fetch): begin(group, fetch)
                case .found(let found, let node): take(found, from: node)
                case .forget(let group, let done):
                    (fetches[group], urgentUntil[group]) = (nil, nil)
                    shortages.remove(group)
                    environment.needsLog(group, .nothing)
                    done()
                }
            }
            look(woke)
            reviewShortages(at: woke)
            environment.metrics.snapshotsReceiving.set(fetches.count)
        }
    }

    private var nextLook: UInt64? {
        let retry = fetches.values.map { $0.askedAt + Self.retryPause }.min()
        let review = shortages.groups.isEmpty ? nil : monotonicNanoseconds() + Self.retryPause
        return [retry, review, pendingExit?.time].compactMap(\.self).min()
    }

    private func reviewShortages(at now: UInt64) {
        defer { environment.lacksSpace(shortages.groups) }
        guard !shortages.groups.isEmpty else { return }
        let due = shortages.takeDue(at: now, bytesLeft: environment.bytesLeft() ?? 0) {
            guard let store = environment.stores[$0] else { return true }
            return store.trust != .distrusted && store.appliedIndex >= $1
        }
        for (group, snapshot) in due {
            environment.consensus.postRegardless(.snapshotEnded(group, snapshot, .failed))
        }
    }

    private func look(_ now: UInt64) {
        if let exit = pendingExit, exit.time <= now {
            pendingExit = nil
            environment.fatal(exit.reason)
        }
        for group in fetches.keys.sorted() {
            guard let fetch = fetches[group], fetch.askedAt + Self.retryPause <= now else {
                continue
            }
            if fetch.heardAt + Self.patience <= now {
                end(group, "the source member does not respond")
            } else {
                ask(group)
            }
        }
    }

    private func begin(_ group: GroupID, _ fetch: SnapshotFetch) {
        guard let source = fetch.node, let store = environment.stores[group] else {
            environment.consensus.postRegardless(
                .snapshotEnded(group, fetch.metadata.id, .failed))
            return
        }
        do throws(RecordStoreError) {
            let now = monotonicNanoseconds()
            fetches[group] = Fetch(
                metadata: fetch.metadata, source: source,
                incoming: try store.makeIncomingSnapshot(), heardAt: now, begunAt: now)
        } catch {
            environment.logger.error(
                "failed to store an incoming group snapshot",
                metadata: ["group": "\(group)", "error": "\(error)"])
            environment.consensus.postRegardless(
                .snapshotEnded(group, fetch.metadata.id, .failed))
            return
        }
        environment.logger.notice(
            store.trust == .distrusted
                ? "fetching a group snapshot to replace this replica's state"
                : "this member needs log entries that have been truncated: fetching a group snapshot",
            metadata: [
                "group": "\(group)", "index": "\(fetch.metadata.index)", "source": "\(source)",
            ])
        environment.needsLog(group, .fetching(fetch.metadata.index))
        askForNext(group, from: [])
    }

    private func askForNext(_ group: GroupID, from place: Bytes) {
        fetches[group]?.question = nextQuestion
        fetches[group]?.place = place
        nextQuestion &+= 1
        ask(group)
    }

    /// Asked again, a question keeps its number: a late answer to it is as good as any.
    private func ask(_ group: GroupID) {
        guard let fetch = fetches[group] else { return }
        fetches[group]?.askedAt = monotonicNanoseconds()
        environment.send(
            .wanted(
                SnapshotPartWanted(
                    id: fetch.question, group: group, snapshot: fetch.metadata.id,
                    place: fetch.place, isUrgent: isUrgent(group))), fetch.source)
    }

    private func isUrgent(_ group: GroupID) -> Bool {
        monotonicNanoseconds() < urgentUntil[group] ?? 0
    }

    private func take(_ found: SnapshotPartFound, from node: NodeID) {
        // Any other is of a question that has been answered, or of a fetch that is over.
        guard
            let group = fetches.first(where: {
                $0.value.question == found.id && $0.value.source == node
            })?.key
        else { return }
        guard !found.part.isEmpty else {
            return end(group, "the source member no longer has it")
        }
        let step = PatientStep()
        if found.isUrgent { urgentUntil[group] = monotonicNanoseconds() + Self.urgencyKept }
        fetches[group]?.heardAt = monotonicNanoseconds()
        fetches[group]?.bytes += found.part.count
        environment.metrics.snapshotReceivedBytes.add(found.part.count)
        let part: GroupSnapshotPart
        do throws(DecodingFailure) {
            part = try GroupSnapshotPart(decoding: found.part, of: group)
        } catch {
            return end(group, "a part cannot be read: \(error)")
        }
        guard environment.admitsSnapshot(group, found.part.count) else {
            return end(group, "the disk or the quota has too little free space for another replica")
        }
        if let why = lackOfSpace(for: found.part.count, of: group) {
            // Group 0 is small, and holds the alarms.
            return group == .system ? end(group, why) : waitForSpace(group, why)
        }
        // The next part travels while this one is written.
        if !part.isLast { askForNext(group, from: part.next) }
        do throws(RecordStoreError) {
            try fetches[group]?.incoming.add(part)
        } catch {
            return end(group, "\(error)")
        }
        if part.isLast {
            install(group)
        } else if !found.isUrgent {
            environment.metrics.snapshotRestNanoseconds.add(pace.rest(after: step))
        }
    }

    /// A full disk would stop the node, and with it the groups that are well: this one waits instead.
    private func lackOfSpace(for bytes: Int, of group: GroupID) -> String? {
        // A full member learns from group 0 which replicas it may erase.
        let needed = environment.bytesLeftMin / (group == .system ? 2 : 1) + UInt64(bytes)
        guard let left = environment.bytesLeft(), left < needed else { return nil }
        return
            "\(left >> 20) MiB of disk are free, and \(needed >> 20) MiB must stay free; add space "
            + "for a second copy of the group's state"
    }

    /// The snapshot could not be had: consensus asks for another.
    private func end(_ group: GroupID, _ why: String) {
        guard let fetch = discard(group, why, next: "requesting another") else { return }
        environment.consensus.postRegardless(.snapshotEnded(group, fetch.metadata.id, .failed))
    }

    private func waitForSpace(_ group: GroupID, _ why: String) {
        let before = environment.bytesLeft() ?? 0
        // Only these outlive the statement, so that the staged files are deleted.
        let failed = discard(group, why, next: "waiting for disk space").map {
            ($0.metadata, $0.begunAt)
        }
        guard let (metadata, begunAt) = failed else { return }
        shortages.add(
            group, snapshot: metadata.id, index: metadata.index,
            staged: max(before, environment.bytesLeft() ?? 0) - before,
            attempt: begunAt..<monotonicNanoseconds())
    }

    private func discard(_ group: GroupID, _ why: String, next: String) -> Fetch? {
        guard let fetch = fetches.removeValue(forKey: group) else { return nil }
        environment.needsLog(group, .nothing)
        environment.metrics.snapshotReceiveFailures.add(1)
        environment.logger.warning(
            "failed to fetch a group snapshot; \(next)",
            metadata: ["group": "\(group)", "source": "\(fetch.source)", "why": "\(why)"])
        return fetch
    }

    // MARK: Installation

    private func install(_ group: GroupID) {
        guard let fetch = fetches[group], let store = environment.stores[group] else {
            preconditionFailure("a group snapshot of group \(group), which is not fetched")
        }
        let index = fetch.metadata.index
        guard fetch.incoming.appliedIndex == index,
            fetch.incoming.appliedTerm == fetch.metadata.term
        else {
            return end(
                group,
                """
                its applied index (\(fetch.incoming.appliedIndex?.description ?? "nothing")) \
                or term does not match its metadata
                """)
        }
        guard holdApply(of: group) else { return end(group, "the apply thread is busy") }
        guard store.appliedIndex <= index else {
            end(group, "this member has already applied the later index \(store.appliedIndex)")
            environment.apply.postRegardless(.release(group))
            return
        }
        environment.metrics.snapshotsInstalling.set(1)
        defer { environment.metrics.snapshotsInstalling.set(0) }
        // The entries that the snapshot stands for may include an expunge. Noted before in case of a crash, and after
        // because a purge may begin meanwhile.
        let purger: Purger? =
            store.keyspace.isFHIR && store.revision > .initial ? environment.purger : nil
        purger?.add(store.keyspace)
        defer { purger?.add(store.keyspace) }
        do throws(RecordStoreError) {
            tell(group, try store.install(fetch.incoming))
        } catch {
            return installationFailed(group, error)
        }
        fetches[group] = nil
        shortages.remove(group)
        environment.consensus.postRegardless(
            .snapshotEnded(group, fetch.metadata.id, .installed))
        environment.consensus.postRegardless(
            .applied(
                AppliedReport(
                    group: group, through: store.appliedIndex, term: store.appliedTerm,
                    newestStamp: store.newestTimestamp.microseconds &+ 1)))
        let now = monotonicNanoseconds()
        let took = now - fetch.begunAt
        // A throttled replay lasts up to as long as the transfer.
        environment.needsLog(group, .catchingUp(until: now + 2 * took))
        // Only now: what is applied behind the snapshot must be no news to consensus.
        environment.apply.postRegardless(
            .release(group, restsUntil: isUrgent(group) ? nil : now + took))
        environment.stateGuard.replaced(group)
        environment.metrics.snapshotReceive.observe(nanoseconds: took)
        environment.logger.notice(
            "group snapshot installed",
            metadata: [
                "group": "\(group)", "index": "\(index)", "bytes": "\(fetch.bytes)",
                "milliseconds": "\(took / 1_000_000)", "urgent": "\(isUrgent(group))",
            ])
        // A new leader or an erasure can truncate the log during every throttled transfer.
        urgentUntil[group] = now + Self.urgencyKept
    }

    /// Damage must not end in a plain exit: the next start would meet it again.
    private func installationFailed(_ group: GroupID, _ error: RecordStoreError) {
        let what = "group \(group): failed to install a group snapshot"
        if error.isDamageToShard {
            // The next installation does not depend on the rows of a distrusted state.
            environment.stateGuard.distrust(group, "\(what): \(error)")
            end(group, "\(error)")
            environment.apply.postRegardless(.release(group))
            return
        }
        fetches[group] = nil
        let reason = "\(what): \(error). Restart the node; it resumes from the old or the new state"
        guard environment.stateGuard.takesOver(error, what) else {
            return environment.fatal(reason)
        }
        // The group stays held, so the node must end even if the guard finds no member to rebuild from.
        pendingExit = pendingExit ?? (monotonicNanoseconds() + Self.guardPatience, reason)
    }

    private func tell(_ group: GroupID, _ installation: RecordStore.Installation) {
        environment.watchFeed.post(installation.changes, of: group)
        if !installation.leaseChanges.isEmpty {
            environment.leases.postRegardless(.changed(group, installation.leaseChanges))
        }
        // What compaction hides came with the snapshot, as far as its source had not removed it.
        environment.remover.floorRose(in: group)
    }

    /// Waits until the apply thread leaves the group alone. Others go on meanwhile.
    private func holdApply(of group: GroupID) -> Bool {
        let answer = Mailbox<Bool>(capacity: 1)
        let deadline = monotonicNanoseconds() + Self.holdPatience
        guard environment.apply.postRegardless(.hold(group) { answer.postRegardless(true) })
        else { return false }
        var answers: [Bool] = []
        _ = answer.take(into: &answers, until: deadline)
        if answers.isEmpty { environment.apply.postRegardless(.release(group)) }
        return !answers.isEmpty
    }
}
