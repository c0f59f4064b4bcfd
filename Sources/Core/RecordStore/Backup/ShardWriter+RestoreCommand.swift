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
        case .activate(let restoreID, let clock, let metadata):
            return try activateRestore(restoreID, clock: clock, metadata, at: timestamp)
        case .abort(let restoreID): return try abortRestore(restoreID)
        case .stage(let restoreID): return try stageRestore(restoreID)
        case .follow(let restoreID, let step):
            return try follow(step, for: restoreID, at: timestamp)
        case .demote(let restoreID): return try demote(to: restoreID)
        case .adopt(let restoreID, let receipt): return try adopt(receipt, for: restoreID)
        case .indexRows(let restoreID, let part):
            try take(part, for: restoreID, at: timestamp)
            return state.restoreProgress
        case .index(let restoreID, let command):
            guard state.restoreProgress.phase == .verified,
                state.restoreProgress.restoreID == restoreID
            else {
                throw .mismatch("only a verified restore can be indexed")
            }
            if case .txn = command { throw .mismatch("a restore cannot be written to") }
            _ = try performWhileClosed(command, at: timestamp)
            return state.restoreProgress
        }
    }

    private func beginRestore(
        _ restoreID: String, _ point: RestoreCommand.Point, keepsOtherRestore: Bool
    ) throws(RecordReadFailure) -> RestoreProgress {
        let unfinished = state.refusal == nil ? nil : state.restore
        if keepsOtherRestore, let other = unfinished?.progress.restoreID, other != restoreID,
            !(layout.startsClosed && other == RestoreProgress.awaitedID)
        {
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
                discardedID: unfinished == layout.firstRestoreState
                    ? nil : unfinished?.progress.restoreID))
        return progress
    }

    private func checkRoomForJump(
        from revision: Revision, after skipped: SkippedRevisions
    ) throws(RecordReadFailure) {
        let point = RestoreCommand.Point(
            revision: revision, compactRevision: .none, skippedRevisions: skipped)
        if let fault = point.jumpFault { throw .mismatch(fault) }
    }

    private func activateRestore(
        _ restoreID: String, clock: UInt64, _ metadata: KeyspaceMetadata,
        at timestamp: HybridTimestamp
    ) throws(RecordReadFailure) -> RestoreProgress {
        let wasActive = state.refusal == nil
        let wasStandby: Bool = state.restoreProgress.isStandby
        _ = try restoreActivate(restoreID, at: timestamp)
        if wasActive { return state.restoreProgress }
        // A restore that `Command.Body.restoreBegin` began has not passed this check.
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
        // The leases that the keyspace had before the restore end here. An offline restore has no earlier state,
        // and has stored the point's leases already.
        if state.restore?.floorsBefore != nil {
            for (row, _) in try storedRows(in: leaseRanges) { pending.delete(row) }
        }
        // The changes that a standby has followed have attached their keys, also to leases that have ended since.
        if wasStandby { try detachKeys(fromLeasesOtherThan: Set(metadata.leases.map(\.id))) }
        try install(metadata)
        leaseChanges.append(.cleared)
        leaseChanges += try reading { () throws(RecordStoreError) in try shard.leases() }
            .map(LeaseChange.begun)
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
        state.restore = layout.firstRestoreState
        note(Effect.restoreAbort)
        auditEvents.append(
            .restoreAborted(restoreID: restoreID, rowsDropped: restore.progress.rowCount))
        return state.restoreProgress
    }

    private func note(_ gap: SkippedRevisions.Gap) {
        note(Effect.revisionsSkipped, gap.point.rawValue, gap.resumed.rawValue)
    }
}

extension KeyLayout {
    /// Before a restore begins, and after it is aborted.
    var firstRestoreState: RestoreState? {
        startsClosed
            ? RestoreState(
                RestoreProgress.awaitedID, to: .init(revision: .initial, compactRevision: .none))
            : nil
    }
}

extension RestoreCommand.Point {
    /// Why no keyspace can have these revisions; nil if one can.
    var fault: String? {
        guard (.initial)...RestoreLimits.revisionMax ~= revision, compactRevision >= .none,
            compactRevision <= revision,
            (Revision.none...compactRevision).contains(historyFloor ?? Revision.none)
        else {
            return
                "revision \(revision) and compaction floor \(compactRevision) are not valid for an archive"
        }
        return nil
    }

    /// Why the activation could not skip revisions; nil if it can.
    var jumpFault: String? {
        if revision > RevisionJump.pointMax {
            return "revision \(revision) is too high: the restore's revision jump would exceed 2^53"
        }
        if !skippedRevisions.isEmpty, skippedRevisions.end > revision {
            return "revisions are skipped up to \(skippedRevisions.end), above \(revision)"
        }
        guard skippedRevisions.gaps.count >= SkippedRevisions.gapsMax else { return nil }
        return "the data has been through \(SkippedRevisions.gapsMax) restores, which is the limit"
    }
}
