import Primitives
import RecordModel

/// The first and last step of a restore, and its rollback. Until the activation, leases, sessions and
/// the previous floors are kept, so that an abort leaves the keyspace as it was.
extension ShardWriter {
    func perform(
        _ command: RestoreCommand, at timestamp: HybridTimestamp
    ) throws(RecordReadFailure) -> RestoreProgress {
        switch command {
        case .begin(let restoreID, let point, let keepsOtherRestore):
            return try beginRestore(restoreID, point, keepsOtherRestore: keepsOtherRestore)
        case .activate(let restoreID, let clock):
            return try activateRestore(restoreID, clock: clock, at: timestamp)
        case .abort(let restoreID): return try abortRestore(restoreID)
        }
    }

    private func beginRestore(
        _ restoreID: String, _ point: RestoreCommand.Point, keepsOtherRestore: Bool
    ) throws(RecordReadFailure) -> RestoreProgress {
        let unfinished = state.refusal == nil ? nil : state.restore
        if keepsOtherRestore, let other = unfinished?.progress.restoreID, other != restoreID {
            throw .mismatch("another restore (\(other)) is in progress")
        }
        try checkRoomForJump(from: point.revision, after: point.skippedRevisions)
        let floors = unfinished.map { $0.floorsBefore ?? .init() } ?? state.floors
        let progress = try restoreBegin(
            restoreID, point.revision, point.compactRevision, point.historyFloor,
            keepsLeases: true)
        state.restore?.floorsBefore = floors
        state.skippedRevisions = point.skippedRevisions
        for gap in point.skippedRevisions.gaps { note(gap) }
        auditEvents.append(
            .restoreBegun(
                restoreID: restoreID, revision: point.revision,
                discardedID: unfinished?.progress.restoreID))
        return progress
    }

    private func checkRoomForJump(
        from revision: Revision, after skipped: SkippedRevisions
    ) throws(RecordReadFailure) {
        guard revision <= RevisionJump.pointMax else {
            throw .mismatch("revision \(revision) leaves no room for a jump below 2^53")
        }
        guard skipped.isEmpty || skipped.end <= revision else {
            throw .mismatch("revisions are skipped up to \(skipped.end), above \(revision)")
        }
        guard skipped.gaps.count < SkippedRevisions.gapsMax else {
            throw .mismatch(
                "the data has been through \(SkippedRevisions.gapsMax) restores, which is the limit"
            )
        }
    }

    private func activateRestore(
        _ restoreID: String, clock: UInt64, at timestamp: HybridTimestamp
    ) throws(RecordReadFailure) -> RestoreProgress {
        let wasActive = state.refusal == nil
        _ = try restoreActivate(restoreID, at: timestamp)
        if wasActive { return state.restoreProgress }
        // A restore that was begun at level 1 has not passed this check.
        try checkRoomForJump(from: state.revision, after: state.skippedRevisions)
        // The entry's timestamp alone is not enough: rows dated in the future push it to the same
        // value in every restore of the point. It does bound a proposer whose clock is ahead.
        let time = min(clock, timestamp.microseconds)
        let gap = SkippedRevisions.Gap(
            point: state.revision,
            resumed: RevisionJump.target(from: state.revision, atMicroseconds: time))
        guard let skipped = SkippedRevisions(state.skippedRevisions.gaps + [gap]) else {
            preconditionFailure("gap \(gap) does not follow \(state.skippedRevisions.end)")
        }
        // Restored records may name lease IDs of the source, which must not match local leases.
        for (row, _) in try storedRows(in: leaseRanges) { pending.delete(row) }
        leaseChanges.append(.cleared)
        state.revision = gap.resumed
        state.skippedRevisions = skipped
        state.restore?.floorsBefore = nil
        note(gap)
        auditEvents.append(
            .restoreActivated(restoreID: restoreID, gap, historyFloor: state.historyFloor))
        return state.restoreProgress
    }

    private func abortRestore(_ restoreID: String) throws(RecordReadFailure) -> RestoreProgress {
        // A repeated abort, or one whose begin never arrived or was superseded.
        guard let restore = state.restore, restore.progress.restoreID == restoreID else {
            return state.restoreProgress
        }
        guard restore.progress.phase != .active else {
            throw .mismatch("the keyspace already serves the restored data")
        }
        try wipeRecords(keepsLeases: true)
        state.floors = restore.floorsBefore ?? .init()
        state.restore = nil
        note(Effect.restoreAbort)
        auditEvents.append(
            .restoreAborted(restoreID: restoreID, rowsDropped: restore.progress.rowCount))
        return state.restoreProgress
    }

    private func note(_ gap: SkippedRevisions.Gap) {
        note(Effect.revisionsSkipped, gap.point.rawValue, gap.resumed.rawValue)
    }
}
