import BackupRepository
import Foundation
import Primitives
import RecordModel
import RecoveryAnalysis
import RecoveryRepository
import SpineClient
import SwiftProtobuf
import WireProtocol

/// Compares single steps of a revert with the cluster, and applies them.
final class RevertWriter: Sendable {
    typealias Step = RevertPlan.Step

    /// For a record that is read and then written, while others write it too.
    private static let attemptsMax = 20

    let clients: [KeyspaceID: any RecoveryRecords]

    init(_ clients: [KeyspaceID: any RecoveryRecords]) { self.clients = clients }

    private func client(_ keyspace: KeyspaceID) -> any RecoveryRecords {
        guard let client = clients[keyspace] else {
            preconditionFailure("no client for \(keyspace)")
        }
        return client
    }

    func live(_ step: Step) async throws -> Record? {
        try await client(step.keyspace).liveRecord(step.key)
    }

    /// The key's last archived revision that a restored cluster has. Its own revisions are above all archived ones.
    func lastRestoredRevision(of step: Step) async throws -> Int64 {
        // Compaction may have removed a deletion. `checked` compares the rest.
        try await client(step.keyspace).versions(
            of: step.key, through: step.archived.upperBound, limit: 1
        ).first?.revision ?? step.archived.lowerBound
    }

    /// The archive is a few seconds behind the cluster.
    func checked(_ step: Step) async throws -> Step {
        guard step.isOfSubscription || step.action != .keepLeased && step.action != .keepExpunged
        else { return step }
        return try await checked(step, against: try await live(step))
    }

    private func checked(_ step: Step, against live: Record?) async throws -> Step {
        var step = step
        let client = client(step.keyspace)
        let subscription = step.isOfSubscription ? SubscriptionVersion(live?.value) : nil
        let hasUndoneLease = live != nil && live?.modRevision.rawValue == step.leasedPut
        // Another history, such as that of a re-created keyspace, can have the same revision.
        let isExpected =
            live?.modRevision.rawValue ?? 0 == step.expected
            && step.undone.map { $0 == live?.value } != false
            || subscription?.isStatusChange(of: SubscriptionVersion(step.undone)) == true
        var settled = live
        if live?.modRevision.rawValue != step.expected, let earlier = step.earlier,
            subscription?.isStatusChange(of: SubscriptionVersion(earlier.value)) == true
        {
            settled?.value = earlier.value
        }
        if step.action == .keepLeased || step.action == .keepExpunged {
            // Only a Subscription gets here, which may still have to be switched off.
        } else if haveSameContents(settled, step.earlier, in: step.keyspace), !hasUndoneLease {
            step.action = .none
        } else if live == nil, step.action == .restore, step.expected == step.leasedPut {
            // The lease has ended since. Compaction may have removed the versions that show it.
            let newest = try await client.versions(of: step.key, through: .max, limit: 2)
            if newest.contains(where: \.isExpunge) {
                step.action = .keepExpunged
            } else if newest.count == 2, !newest[1].isDeletion, newest[1].revision != step.leasedPut
            {
                step.action = .keepChangedLater
            }
            step.expected = 0
        } else if !isExpected {
            step.action = .keepChangedLater
        } else if step.action == .restore, let deletion = step.deletion,
            let newest = try await client.versions(of: step.key, through: .max, limit: 1).first,
            newest.isDeletion, newest.revision > deletion
        {
            // A missing record has no revision that the write could be conditional on.
            step.action = newest.isExpunge ? .keepExpunged : .keepChangedLater
        }
        if !step.isWrite, step.action != .none, try step.amendment(of: live) != nil {
            step.action =
                step.isOfSubscription
                ? .switchOff : step.cancellations.isEmpty ? .restrict : .uncancel
        }
        return step
    }

    /// - Parameter vacating: as in `RevertRequest`.
    /// - Returns: the step with what became of it.
    func write(_ step: Step, _ session: (any RecoveryWrites)?, vacating: [Bytes] = []) async throws
        -> Step
    {
        guard step.isWrite else { return step }
        step.checkInvariants()
        if step.isOfResource { return try await writeResource(step, vacating: vacating) }
        guard let session else {
            throw BackupProblem(
                .refused,
                "partition \(step.keyspace) takes only FHIR resources; leave the other keys out with --prefix"
            )
        }

        var step = step
        if try await session.apply([step.write]) { return step }
        if step.expected == step.leasedPut {
            let again = try await checked(step)
            if again.expected == 0 { return try await self.write(again, session) }
        }
        step.action = .keepChangedLater
        guard step.isOfSubscription else { return step }
        return try await self.write(try await checked(step), session)
    }

    /// Writes all the steps or none. A record that stays still gets its amendment.
    func write(unit steps: [Step], isKept: Bool, _ session: (any RecoveryWrites)?) async throws -> (
        steps: [Step], isWritten: Bool
    ) {
        for step in steps {
            step.checkInvariants()
            precondition(
                step.keyspace.whole == steps[0].keyspace.whole,
                "one transaction would write to \(steps[0].keyspace) and \(step.keyspace)")
        }
        var cause = RevertPlan.Action.keepTransaction
        if !isKept, !steps[0].isOfResource, let session {
            if try await session.apply(steps.map(\.write)) { return (steps, true) }
        } else if !isKept {
            let response = try await call(steps[0], with: steps.dropFirst())
            if response.written { return (steps, true) }
            if response.duplicate { cause = .keepDuplicate }
        }
        var kept: [Step] = []
        for var step in steps {
            step.action = cause
            kept.append(try await write(try await checked(step), session))
        }
        // The call may have been repeated after it took effect.
        return kept.allSatisfy { $0.action == .none } ? (steps, true) : (kept, false)
    }

    private func writeResource(_ planned: Step, vacating: [Bytes]) async throws -> Step {
        var start = planned
        let isAmendment = planned.action.isAmendment
        if isAmendment { start.action = .keepChangedLater }
        for attempt in 0..<Self.attemptsMax {
            var (step, sent) = (start, start)
            if attempt > 0 || isAmendment {
                let live = try await live(start)
                step = try await checked(start, against: live)
                // The call may have been repeated after it took effect.
                guard step.isWrite else {
                    return step.action == .none || isAmendment ? planned : step
                }
                sent.expected = live?.modRevision.rawValue ?? 0
                if step.action != start.action { sent.earlier = try step.amendment(of: live) }
            }
            let response = try await call(sent, vacating: vacating)
            if response.duplicate {
                // The other facts return even if the merge would close a cycle.
                if isAmendment, let others = FactTrail.withoutLink(start.facts) {
                    start.facts = others
                    continue
                }
                guard !step.isOfSubscription else {
                    start.action = .keepChangedLater
                    continue
                }
                step.action = .keepDuplicate
            }
            step.facts = planned.facts
            if response.written || response.duplicate { return step }
        }
        throw BackupProblem(
            .refused,
            "\(String(decoding: planned.key, as: UTF8.self)) in \(planned.keyspace.whole) keeps changing; stop its writer first"
        )
    }

    /// Resources whose unique values were swapped block each other. This restores those that only such resources block.
    func unblock(_ blocked: [Step]) async throws -> [Step] {
        var (free, done, count) = (blocked, [Step](), 0)
        while count != free.count {
            let keys = free.map(\.key)
            var rest = free[...]
            (count, free) = (free.count, [])
            try await RevertPlan.process {
                rest.popFirst()
            } with: { [self] in
                try await call($0, vacating: keys, checkOnly: true).duplicate
            } then: { step, isDuplicate in
                guard isDuplicate else { return free.append(step) }
                done.append(step)
                done[done.count - 1].action = .keepDuplicate
            }
        }
        for var step in done where !step.facts.isEmpty {
            step.action = .restrict
            _ = try await write(step, nil)
        }
        while let step = free.popLast() {
            done.append(try await write(step, nil, vacating: free.map(\.key)))
        }
        return done
    }

    /// Calls `Reconcile/Revert`.
    func call(
        _ step: Step, with others: ArraySlice<Step> = [], vacating: [Bytes] = [],
        checkOnly: Bool = false
    ) async throws -> Spine_V1_RevertResponse {
        var request = Spine_V1_RevertRequest()
        (request.row, request.expectedModRevision) = (Data(step.row), step.expected)
        (request.base, request.checkOnly) = (step.base, checkOnly)
        request.vacating = vacating.map { Data($0) }
        request.others = others.map { other in
            .with { ($0.row, $0.expectedModRevision) = (Data(other.row), other.expected) }
        }
        return try await client(step.keyspace.whole).revert(request)
    }
}

extension RevertPlan.Step {
    /// `earlier` alone decides between a put and a deletion, so it must agree with the action that was shown.
    fileprivate func checkInvariants() {
        precondition(
            action != .restore || earlier != nil,
            "a revert would delete a record of \(keyspace) that it is to restore")
        precondition(
            action != .delete || earlier == nil,
            "a revert would put a record of \(keyspace) that it is to delete")
    }

    fileprivate var write: ConditionalWrite {
        ConditionalWrite(key: key, record: earlier, expected: expected)
    }
}
