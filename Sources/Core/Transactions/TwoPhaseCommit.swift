import Primitives
import RecordModel

/// The coordinator of one transaction (docs/decisions/0053-transactions.md). It stores nothing: if it stops, a
/// `Settlement` ends the transaction.
///
/// Invariants:
/// 1. It sends `decide` only while every other group has prepared this attempt.
/// 2. It aborts an attempt only if no `decide` of it can still take effect.
/// 3. It sends `queue` only while it holds no locks, and to one group. `LockWaiter` relies on that.
package struct TwoPhaseCommit: Procedure {
    package struct Applied: Hashable, Sendable {
        package var result: PartResult
        /// Of the group's versions. It means nothing if the group wrote none.
        package var revision: Revision
    }

    package enum Outcome: Hashable, Sendable {
        /// Every group has applied its writes.
        case committed(HybridTimestamp, [UInt32: Applied])
        /// The results of the parts that were seen to fail. Nothing was written.
        case failed([UInt32: PartResult])
        /// The token had a response already.
        case repeated(BatchAnswer)
        /// Nothing was written. `locked` means that a lock queue was full, or the time for waiting ran out.
        case refused(CommandRefusal, group: UInt32)
        /// Nothing was written.
        case unavailable(group: UInt32)
        /// It is applied in all groups or in none.
        case unknown
    }

    private enum Phase {
        case starting
        case preparing([UInt32])
        /// Until the deciding group's part is free.
        case queueing
        case deciding
        case resolving
        /// nil starts another attempt.
        case aborting(then: Outcome?)
        case finishing(TransactionCommit, [UInt32])
        /// Another member has finished these groups.
        case locating(TransactionCommit, [UInt32])
    }

    private struct Vote {
        var result: PartResult
        var time: UInt64
        var versions: Int
        var key: Bytes?
    }

    /// Milliseconds for which a group leaves an attempt to its coordinator. It doubles after each abort, three times.
    package static let patience = 2_000
    /// Milliseconds in one lock queue, or of pauses in all, after which a conflict is reported.
    static let waitMax = 4_000

    private let parts: [UInt32: TransactionPart]
    private let decider: UInt32
    private var id: TransactionID
    /// With the group of each write of the batch.
    var session: (value: TransactionCommand.Session, owners: [UInt32])?
    private var phase = Phase.starting
    private var votes: [UInt32: Vote] = [:]
    private var applied: [UInt32: Applied] = [:]
    private var floor: UInt64 = 0
    /// The lock that ended the last attempt. The next one begins in that group's queue.
    private var conflict: (holder: TransactionID, group: UInt32)?
    /// The last lock of the deciding group that it has waited for.
    private var awaited: TransactionID?
    private var (attempts, aborts, repetitions, paused) = (0, 0, 0, 0)

    /// - Parameters:
    ///   - parts: at least two. A single part is an ordinary command.
    ///   - decider: one of their groups. Its part takes one entry and no locks, so it should be the largest.
    package init(_ parts: [UInt32: TransactionPart], decider: UInt32, id: TransactionID) {
        precondition(
            parts.count > 1 && parts[decider] != nil,
            "\(parts.count) parts, decided by group \(decider)")
        (self.parts, self.decider, self.id) = (parts, decider, id)
    }

    package mutating func next(_ responses: [TransactionResponse]) -> ProcedureStep<Outcome> {
        switch phase {
        case .starting: return proceed()
        case .preparing(let groups): return received(votes: Array(zip(groups, responses)))
        case .queueing:
            switch responses[0] {
            case .busy, .refused(.locked): return received(decision: responses[0])
            case .done: return proceed()
            default:
                awaited = nil
                return proceed()
            }
        case .deciding: return received(decision: responses[0])
        case .resolving:
            switch responses[0] {
            case .committed, .aborted, .forgotten: return received(decision: responses[0])
            default: return .done(.unknown)
            }
        case .aborting(let outcome?): return .done(outcome)
        case .aborting(nil):
            (votes, attempts) = ([:], attempts + 1)
            id.nonce = id.nonce &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
            return pause(1 + Int(id.nonce >> 40) % (2 << min(attempts, 6)))
        case .finishing(let commit, let groups):
            return received(finishes: Array(zip(groups, responses)), commit)
        case .locating(let commit, let groups):
            for case (let group, .revisions(let found)) in zip(groups, responses) {
                if let revision = found.first, revision > .none { record(revision, in: group) }
            }
            return .done(
                applied.count == parts.count
                    ? .committed(HybridTimestamp(microseconds: commit.time), applied) : .unknown)
        }
    }

    /// Prepares the groups that have not voted, or decides.
    private mutating func proceed() -> ProcedureStep<Outcome> {
        let met = conflict.take()
        if let met, met.group == decider, let own = parts[decider] {
            (phase, awaited) = (.queueing, met.holder)
            let none = TransactionCommand.Votes(groups: [], times: 0...0, versions: 0)
            return .send([
                GroupCall(decider, .queue(.decide(id, own, none, nil), behind: met.holder))
            ])
        }
        let open = parts.filter {
            $0.key != decider && votes[$0.key] == nil && $0.key == met?.group ?? $0.key
        }.sorted { $0.key < $1.key }
        guard open.isEmpty, let own = parts[decider] else {
            phase = .preparing(open.map(\.key))
            let patience = Self.patience << min(aborts, 3)
            return .send(
                open.map { group, part in
                    let prepare = TransactionCommand.prepare(
                        id, part, decider: decider, patience: patience, after: floor)
                    let holdsLocks = open.count > 1 || !votes.isEmpty
                    return GroupCall(
                        group, holdsLocks ? .apply(prepare) : .queue(prepare, behind: met?.holder))
                })
        }
        var once = session?.value
        var receipts = votes.mapValues { $0.result.receipts[...] }
        once?.receipts = session?.owners.map { receipts[$0]?.popFirst()?.written(at: .none) } ?? []
        phase = .deciding
        let all = TransactionCommand.Votes(
            groups: votes.keys.sorted(), times: times,
            versions: votes.values.reduce(0) { $0 + $1.versions })
        return .send([GroupCall(decider, .apply(.decide(id, own, all, once)))])
    }

    private var times: ClosedRange<UInt64> {
        let times = votes.values.map(\.time)
        return (times.min() ?? 0)...(times.max() ?? 0)
    }

    private mutating func received(votes responses: [(UInt32, TransactionResponse)])
        -> ProcedureStep<Outcome>
    {
        var failures: [UInt32: PartResult] = [:]
        var firstLock: (holder: TransactionID, group: UInt32)?
        var end: Outcome?
        for (group, response) in responses {
            switch response {
            case .prepared(let result, let time, let versions, let key):
                votes[group] = Vote(result: result, time: time, versions: versions, key: key)
            case .failed(let result): failures[group] = result
            // Contenders for the same groups then all queue in the lowest.
            case .refused(.locked(let holder)): firstLock = firstLock ?? (holder, group)
            case .busy(let holder): end = end ?? .refused(.locked(by: holder), group: group)
            case .refused(let refusal): end = end ?? .refused(refusal, group: group)
            default: end = end ?? .unavailable(group: group)
            }
        }
        if !failures.isEmpty { return abort(then: .failed(failures)) }
        if let end { return abort(then: end) }
        guard let firstLock else { return proceed() }
        return met(firstLock.holder, in: firstLock.group)
    }

    private mutating func received(decision: TransactionResponse) -> ProcedureStep<Outcome> {
        switch decision {
        case .decided(let result, let commit, let revision):
            applied[decider] = Applied(result: result, revision: revision)
            return finish(votes.keys.sorted(), commit)
        // The deciding group's result is lost, so the outcome will be `unknown`.
        case .committed(let commit): return finish(votes.keys.sorted(), commit)
        case .failed(let result): return abort(then: .failed([decider: result]))
        case .responded(let answer): return abort(then: .repeated(answer))
        case .refused(.locked(let holder)): return met(holder, in: decider)
        case .busy(let holder): return abort(then: .refused(.locked(by: holder), group: decider))
        case .refused(let refusal): return abort(then: .refused(refusal, group: decider))
        case .unserved: return abort(then: .unavailable(group: decider))
        case .forgotten: return abort(then: .unknown)
        case .aborted(let time):
            (floor, aborts) = (max(floor, time), aborts + 1)
            return abort(then: aborts > 4 ? .unavailable(group: decider) : nil)
        default:
            #if PlantedBugs
                if PlantedBug.active == .lostDecisionTakenForAbort { return abort(then: .unknown) }
            #endif
            phase = .resolving
            return .send([GroupCall(decider, .apply(.resolve(id, preparedAt: times.lowerBound)))])
        }
    }

    private mutating func met(_ holder: TransactionID, in group: UInt32) -> ProcedureStep<Outcome> {
        // That wait ended for a retry, and not with the lock.
        if holder == awaited { paused += Int(LockWaiter.staleAfter / .milliseconds(1)) }
        guard paused < Self.waitMax else {
            return abort(then: .refused(.locked(by: holder), group: group))
        }
        conflict = (holder, group)
        return abort(then: nil)
    }

    private mutating func pause(_ milliseconds: Int) -> ProcedureStep<Outcome> {
        (phase, paused) = (.starting, paused + milliseconds)
        return .wait(milliseconds: milliseconds)
    }

    /// A group whose vote was lost is not asked again. It settles the transaction by itself.
    private mutating func abort(then outcome: Outcome?) -> ProcedureStep<Outcome> {
        phase = .aborting(then: outcome)
        return .send(
            votes.sorted { $0.key < $1.key }.map {
                GroupCall($0, .apply(.abort(id, preparedThrough: $1.time)))
            })
    }

    private mutating func finish(_ groups: [UInt32], _ commit: TransactionCommit) -> ProcedureStep<
        Outcome
    > {
        phase = .finishing(commit, groups)
        return .send(groups.map { GroupCall($0, .apply(.finish(id, commit))) })
    }

    private mutating func received(
        finishes: [(UInt32, TransactionResponse)], _ commit: TransactionCommit
    ) -> ProcedureStep<Outcome> {
        var unfinished: [UInt32] = []
        for (group, response) in finishes {
            if case .finished(let revision) = response {
                record(revision, in: group)
            } else if votes[group]?.key == nil {
                record(.none, in: group)
            } else if response != .done {
                unfinished.append(group)
            }
        }
        if !unfinished.isEmpty {
            repetitions += 1
            return repetitions > 1 ? .done(.unknown) : finish(unfinished, commit)
        }
        let open = votes.filter { applied[$0.key] == nil }.sorted { $0.key < $1.key }
        phase = .locating(commit, open.map(\.key))
        if open.isEmpty { return next([]) }
        return .send(
            open.map { GroupCall($0, .read(.revisions([$1.key ?? []], time: commit.time))) })
    }

    private mutating func record(_ revision: Revision, in group: UInt32) {
        applied[group] = votes[group].map { Applied(result: $0.result, revision: revision) }
    }
}
