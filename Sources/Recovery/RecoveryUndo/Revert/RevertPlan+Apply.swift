import FHIRSearch
import Primitives
import RecordModel
import RecoveryAnalysis
import RecoveryRepository
import RecoveryRestore
import SpineClient
import WireProtocol

extension RevertPlan {
    /// Restores that wait for unique values to become free. Further ones are kept, and the next run tries them again.
    private static let blockedMax = 1_000
    /// A transaction takes no further record at this size.
    private static let unitBytesMax = 8 << 20

    /// - Parameter each: receives every step with what became of it.
    package func apply(_ each: (Step) -> Void) async throws {
        var sessions: [KeyspaceID: any RecoveryWrites] = [:]
        for (keyspace, client) in writer.clients
        where written.contains(keyspace) && !keyspace.isShard {
            sessions[keyspace] = try await client.openWrites()
        }
        var failure: (any Error)?
        do { try await apply(sessions, each) } catch {
            workspace.note("the revert is not finished: run this command again")
            failure = error
        }
        for session in sessions.values { await session.close() }
        if let failure { throw failure }
    }

    private func apply(_ sessions: [KeyspaceID: any RecoveryWrites], _ each: (Step) -> Void)
        async throws
    {
        var (done, blocked) = ([Action: Int](), [Step]())
        let results = ExternalSorter(scratch: workspace.scratch)
        let remaining = ListedKeys(scratch: workspace.scratch)
        func finish(_ step: Step) throws {
            if let reason = step.reasonToList {
                try remaining.add(step.key, in: step.keyspace, reason: reason)
            }
            done[step.action, default: 0] += 1
            if step.isOfResource {
                try results.add(key: step.sortKey[...], value: step.encoded[...])
            }
            if step.isOfResource, [.restore, .delete, .none].contains(step.action) {
                for revision in step.revisions {
                    try receipts.add(key: Self.receiptKey(step.keyspace, revision, rank: 0))
                }
            }
            each(step)
            workspace.progress("reverting records", done.values.reduce(0, +), of: steps.count)
        }
        // A damaged record would fail the writes of its neighbours, and no resource must return unprotected.
        try await protections.apply(writer, permissions, where: \.isDamaged)
        try await protections.apply(writer, permissions) { _ in true }
        for phase in Phase.allCases where phases.contains(phase) {
            let cursor = try steps.cursor()
            try await Self.process {
                try cursor.nextStep { $0.phase == phase && $0.unit == nil }
            } with: { [writer] in
                try await writer.write($0, sessions[$0.keyspace])
            } then: { planned, step in
                guard step.action == .keepDuplicate, planned.action == .restore,
                    blocked.count < Self.blockedMax
                else { return try finish(step) }
                blocked.append(planned)
            }
        }
        try await applyUnits(sessions, finish)
        for (_, own) in Dictionary(grouping: blocked, by: \.keyspace.whole) {
            try await writer.unblock(own).forEach(finish)
        }
        // An excluded merge in the other direction may have stood in the way until now.
        let amended = try results.cursor()
        try await Self.process {
            try amended.nextStep {
                $0.action == .restrict && FactTrail.withoutLink($0.facts) != nil
            }
        } with: { [writer] (step: Step) -> Bool in
            _ = try await writer.write(step, nil)
            var (step, live): (Step, Record?) = (step, try await writer.live(step))
            return try step.amendment(of: live) != nil
        } then: { step, isLacking in
            guard isLacking else { return }
            workspace.warn(
                "\(String(decoding: step.key, as: UTF8.self)) in \(step.keyspace.whole) does not get its merge back, because its survivor has since been merged into it; separate them, and revert again"
            )
        }
        let finished: Int = done.values.reduce(0, +)
        precondition(
            finished == steps.count, "the revert took \(finished) of its \(steps.count) steps")
        // Until now, the excluded Patients have spoken for their records.
        try await protections.apply(writer, permissions) {
            $0.key.starts(with: IdentityRecord.prefix)
        }
        try await revertReceipts()
        if let refusal = protections.refusal { throw refusal }
        (counts, applied, listed) = (done, results, remaining)
    }

    /// Writes each unit in one transaction. One that is too large takes several, and the first failure keeps the rest.
    @inline(never) private func applyUnits(
        _ sessions: [KeyspaceID: any RecoveryWrites], _ finish: (Step) throws -> Void
    ) async throws {
        let (sorted, all) = (ExternalSorter(scratch: workspace.scratch), try steps.cursor())
        while let step = try all.nextStep(where: { $0.unit != nil }) {
            try sorted.add(
                key: ExternalSorter.ordered(UInt64(step.unit ?? 0))[...],
                value: step.encoded[...])
        }
        let cursor = try sorted.cursor()
        var (next, divided) = (try cursor.nextStep(), Set<Int>())
        while next != nil {
            var last: Int?
            try await Self.process { () -> (steps: [Step], isKept: Bool)? in
                // A unit's next piece waits for the outcome of this one.
                guard let unit = next?.unit, unit != last else { return nil }
                var (piece, bytes) = ([Step](), 0)
                while let step = next, step.unit == unit, piece.count < RecordLimits.writesMax,
                    bytes < Self.unitBytesMax
                {
                    piece.append(step)
                    (bytes, next) = (bytes + step.row.count, try cursor.nextStep())
                }
                if next?.unit == unit { divided.insert(unit) }
                last = unit
                return (piece, units.isKept(unit))
            } with: { [writer] in
                try await writer.write(
                    unit: $0.steps, isKept: $0.isKept, sessions[$0.steps[0].keyspace])
            } then: { _, done in
                if !done.isWritten, let unit = done.steps[0].unit { units.keep(unit) }
                try done.steps.forEach(finish)
            }
        }
        guard !divided.isEmpty else { return }
        workspace.warn(
            "\(divided.count.counting("set")) of linked transactions took several writes each, so readers may have seen parts; \(divided.count(where: units.isKept)) stopped at a conflict, and may stay reverted in part"
        )
    }

    /// A receipt answers a request's retry with success, so it goes when a resource of its transaction is reverted.
    /// One that was overwritten or deleted returns.
    private func revertReceipts() async throws {
        let cursor = try receipts.cursor()
        var (undone, denied) = (ArraySlice<UInt8>(), 0)
        try await Self.process { () -> Step? in
            while let (key, value) = try cursor.next() {
                guard !value.isEmpty else {
                    undone = key.dropLast()
                    continue
                }
                let step = try Step(decoding: value)
                guard key.dropLast() == undone || step.earlier != nil && !step.isOutside else {
                    continue
                }
                if permissions.allows(step) { return step }
                denied += 1
            }
            return nil
        } with: { [writer] in
            try await writer.call($0).written
        } then: { _, isWritten in
            if isWritten { revertedReceipts += 1 }
        }
        guard denied > 0 else { return }
        workspace.warn(
            "\(denied) receipts were kept, so a retry of their requests would write nothing; run this command again with write permission on $request/"
        )
    }

    /// Finds the resources that stay, and refer to one that the revert deletes.
    ///
    /// Before `apply`, a resource that the plan writes is taken to lose its reference.
    package func forEachOrphan(_ body: (_ keyspace: String, _ key: Bytes, _ target: Bytes) -> Void)
        async throws
    {
        guard phases.contains(.deletions) else { return }
        let sorted = ExternalSorter(scratch: workspace.scratch)
        func name(_ step: Step, _ key: Bytes, rank: UInt8) -> ArraySlice<UInt8> {
            ArraySlice(step.keyspace.whole.name.utf8) + [0] + key + [0, rank]
        }
        let cursor = try (applied ?? steps).cursor()
        do {
            try await Self.process {
                try cursor.nextStep { step in
                    guard step.isOfResource else { return false }
                    if applied == nil, step.isWrite {
                        try sorted.add(key: name(step, step.key, rank: 0))
                    }
                    return step.earlier == nil && [.delete, .none].contains(step.action)
                        && permissions.allows(step)
                }
            } with: { [writer] in
                try await writer.call($0, checkOnly: true).referrers.map { Bytes($0) }
            } then: { step, referrers in
                for key in referrers {
                    try sorted.add(key: name(step, key, rank: 1), value: step.key[...])
                }
            }
        } catch let error as SpineError {
            // A recovery cannot wait for the search index.
            workspace.warn("the list of orphans is incomplete: \(error.message)")
        }
        let found = try sorted.cursor()
        var replaced = ArraySlice<UInt8>()
        while let (key, target) = try found.next() {
            if target.isEmpty { replaced = key.dropLast() }
            guard key.dropLast() != replaced else { continue }
            let parts = key.split(separator: 0)
            body(String(decoding: parts[0], as: UTF8.self), Bytes(parts[1]), Bytes(target))
        }
    }
}

extension ExternalSorter.Cursor {
    func nextStep(where isWanted: (RevertPlan.Step) throws -> Bool = { _ in true }) throws
        -> RevertPlan.Step?
    {
        while let (_, value) = try next() {
            let step = try RevertPlan.Step(decoding: value)
            if try isWanted(step) { return step }
        }
        return nil
    }
}
