import Primitives
import RecordModel

/// A standby's group is a verified restore that takes later changes until its activation (docs/formats/standby.md).
extension ShardWriter {
    func follow(_ step: FollowStep, for restoreID: String, at timestamp: HybridTimestamp)
        throws(RecordReadFailure) -> RestoreProgress
    {
        var restore: RestoreState = try restore(restoreID)
        if restore.progress.cursor == step.cursor { return state.restoreProgress }
        guard restore.progress.isStandby, restore.progress.cursor == step.previous else {
            throw .mismatch("another spinectl has moved or promoted this standby")
        }
        guard step.cursor.count <= FollowStep.cursorBytesMax else {
            throw .mismatch("the cursor is too large")
        }
        if var point = step.point {
            guard restore.progress.phase == .verified else {
                throw .mismatch("the group is still being loaded")
            }
            let known: SkippedRevisions = state.skippedRevisions
            let crossed: [SkippedRevisions.Gap] = point.skippedRevisions.gaps.filter {
                known.end <= $0.point && $0.resumed <= point.revision
            }
            guard let skipped = SkippedRevisions(known.gaps + crossed) else {
                throw .mismatch("the group has too many gaps in its revisions")
            }
            point.skippedRevisions = skipped
            let newest: HybridTimestamp = try copy(
                step.rows, reaching: point, from: state.revision, at: timestamp)
            (restore.revision, restore.newestTimestamp) = (
                point.revision, max(restore.newestTimestamp, newest)
            )
            restore.progress.rowCount += restore.progress.digest.add(rows: step.rows[...])
        } else if !step.rows.isEmpty {
            throw .mismatch("changes must state the revision that they reach")
        }
        restore.progress.cursor = step.cursor
        state.restore = restore
        note(Effect.restoreFollow, state.revision.rawValue, state.historyFloor.rawValue)
        state.digest.add(step.cursor)
        return state.restoreProgress
    }

    /// The records stay until a follower begins to load the group.
    func demote(to restoreID: String) throws(RecordReadFailure) -> RestoreProgress {
        var restore = RestoreState(restoreID, to: .init(revision: .initial, compactRevision: .none))
        guard restore.progress.isStandby, restoreID.utf8.count <= Self.restoreIDBytesMax else {
            throw .mismatch("the ID is not that of a standby")
        }
        if state.refusal != nil, state.restore?.progress.restoreID == restoreID {
            return state.restoreProgress
        }
        guard state.transfer.phase != .serving || state.refusal != nil else {
            throw .mismatch("the keyspace still serves")
        }
        guard state.transactions.prepared.isEmpty else {
            throw .mismatch(
                "the keyspace has unfinished transactions; try again when they have ended")
        }
        // They would take precedence over the backup's.
        for (row, _) in try storedRows(in: [layout.policyRange, layout.holdsRange]) {
            pending.delete(row)
        }
        // No group of a stopped cluster asks for a decision. Their rows go with the records.
        (state.transactions.decisions, state.transactions.overridden) = (0, [])
        restore.floorsBefore = .init()
        state.restore = restore
        if state.transfer.phase != .serving {
            state.transfer.sequence += 1
            (state.transfer.phase, state.transfer.cursor) = (.serving, [])
        }
        leaseChanges.append(.cleared)
        note(Effect.restoreDemote, state.revision.rawValue)
        auditEvents.append(
            .restoreBegun(restoreID: restoreID, revision: state.revision, discardedID: nil))
        return state.restoreProgress
    }
}

extension RecordReader {
    /// When the newest restored or followed version was applied at its source.
    package var newestRestored: HybridTimestamp { restoreState?.newestTimestamp ?? .zero }
}
