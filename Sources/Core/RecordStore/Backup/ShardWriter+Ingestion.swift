import Primitives
import RecordModel

/// The two log entries of a restore by ingestion (docs/formats/ingestion.md).
///
/// Invariants:
/// 1. Between them, a replica has either none of the rows, or all of them and their receipt.
/// 2. No command reads or writes `KeyLayout.ingestedRanges` meanwhile, except to empty them all.
/// 3. A replica without the receipt does not apply the second entry.
extension ShardWriter {
    /// Drops the rows that the restore has so far, unless it is verified.
    func stageRestore(_ restoreID: String) throws(RecordReadFailure) -> RestoreProgress {
        let begun = try restore(restoreID)
        guard begun.progress.phase == .loading else { return state.restoreProgress }
        let skipped = state.skippedRevisions
        _ = try restoreBegin(
            restoreID, begun.revision, begun.compactRevision, begun.historyFloor, keepsLeases: true)
        state.skippedRevisions = skipped
        state.restore?.floorsBefore = begun.floorsBefore
        let sequence = RestoreProgress.ingestionSequence + state.appliedIndex.rawValue
        state.restore?.progress.nextSequence = sequence
        return state.restoreProgress
    }

    /// Does nothing for an attempt that has ended.
    func adopt(_ receipt: IngestionReceipt, for restoreID: String) throws(RecordReadFailure)
        -> RestoreProgress
    {
        var restore = try restore(restoreID)
        guard restore.progress.stagingAttempt == receipt.attempt else {
            return state.restoreProgress
        }
        let (row, value) = layout.row(of: receipt)
        guard try reading({ () throws(RecordStoreError) in try tables.value(for: row) }) == value
        else { throw .store(.rowsNotIngested) }
        pending.delete(row)
        pending.delete(KeyLayout.keyCounts(layout.group))
        restore.progress.nextSequence =
            RestoreProgress.ingestionSequence + state.appliedIndex.rawValue
        (restore.progress.rowCount, restore.progress.digest) = (receipt.rowCount, receipt.digest)
        restore.newestTimestamp = receipt.newest
        state.finish(&restore)
        note(Effect.restoreFinish, restore.revision.rawValue)
        state.digest.add(value)
        return restore.progress
    }
}

extension KeyLayout {
    /// In key order. Leases, sessions, the policy and holds come only through the log.
    var ingestedRanges: [RawRange] {
        [
            currentRange, historyRange, revisionsRange, indexRange, leaseKeysRange,
            all(.derived, segment), all(.transactions, segment),
        ]
    }

    /// The last of those rows. A wipe removes it with the others, and a group snapshot copies it with them.
    func row(of receipt: IngestionReceipt) -> (key: Bytes, value: Bytes) {
        let key = prefix(.transactions, segment) + [0xFF]
        return (key, TransactionValue.encode(under: key) { $0.writeRaw(receipt.encoded) })
    }
}
