import Primitives
import RecordModel
import StorageEngine
import Synchronization

/// Writes the sorted rows of a restore to this replica's own table files, and ingests them into the closed shard.
///
/// Belongs to one thread, beside `apply`, and is of no use after an error. One that is released before `install` leaves
/// nothing behind.
package final class StagedRestore {
    /// Another thread may write these while the next rows are checked. Writes must keep their order, and not overlap.
    package struct CheckedRows {
        fileprivate let owner: StagedRestore
        fileprivate let rows: PackedRows

        /// - Throws: `.storage` if the rows cannot be written here.
        package func write() throws(RecordStoreError) { try owner.write(rows) }
    }

    private let store: RecordStore
    private let attempt: LogIndex
    private let replacement: any Replacement
    private var rowCheck: StagedRowCheck
    private var checksum = EffectDigest()
    private let unwrittenParts = Atomic<Int>(0)
    private var isSealed = false

    /// nil unless the shard takes the rows of this attempt.
    package init?(into store: RecordStore, attempt: LogIndex) throws(RecordStoreError) {
        guard let state = try store.state(staging: attempt), let restore = state.restore else {
            return nil
        }
        (self.store, self.attempt) = (store, attempt)
        rowCheck = StagedRowCheck(store.layout, restore, skipped: state.skippedRevisions)
        replacement = try storage { () throws(StorageError) in
            try store.engine.makeReplacement(
                of: store.layout.ingestedRanges.map { KeySpan(lower: $0.lower, upper: $0.upper) })
        }
    }

    /// Any error is the sender's fault.
    package func check(_ rows: PackedRows) throws(RecordStoreError) -> CheckedRows {
        checksum.add(rows.bytes)
        var (key, value) = (Bytes(), Bytes())
        do {
            try rows.forEach { rawKey, rawValue in
                key.removeAll(keepingCapacity: true)
                key.append(contentsOf: rawKey.assumingMemoryBound(to: UInt8.self))
                value.removeAll(keepingCapacity: true)
                value.append(contentsOf: rawValue.assumingMemoryBound(to: UInt8.self))
                try rowCheck.take(key, value)
            }
        } catch {
            throw .inconsistent("\(error)")
        }
        unwrittenParts.add(1, ordering: .relaxed)
        return CheckedRows(owner: self, rows: rows)
    }

    private func write(_ rows: PackedRows) throws(RecordStoreError) {
        // Elsewhere the activation attaches keys: until then, an earlier lease with the same ID may expire.
        let attachesKeys = store.layout.startsClosed
        do {
            try rows.forEach { key, value in
                guard attachesKeys || key[0] != Table.leaseKeys.rawValue else { return }
                let key = key.assumingMemoryBound(to: UInt8.self)
                let value = value.assumingMemoryBound(to: UInt8.self)
                try replacement.add(key: key.span, value: value.span)
            }
        } catch let error as StorageError {
            throw .storage(error)
        } catch {
            throw .inconsistent("\(error)")
        }
        unwrittenParts.subtract(1, ordering: .relaxed)
    }

    /// Compares the rows with the backup's count and digest, and finishes the files. Throws as `check` and `write` do.
    package func seal(rowCount: UInt64, digest: LogicalDigest) throws(RecordStoreError)
        -> IngestionReceipt
    {
        let unwritten = unwrittenParts.load(ordering: .relaxed)
        precondition(unwritten == 0, "group \(store.group): \(unwritten) parts are not written")
        try rowCheck.finish(rowCount: rowCount, digest: digest)
        var receipt = IngestionReceipt(attempt: attempt)
        (receipt.rowCount, receipt.digest) = (rowCount, digest)
        (receipt.checksum, receipt.newest) = (checksum.value, rowCheck.newest)
        let (row, value) = store.layout.row(of: receipt)
        try storage { () throws(StorageError) in
            try replacement.add(row, value)
            try replacement.prepare()
        }
        isSealed = true
        return receipt
    }

    /// Durable when it returns. So is the entry that began the attempt, whose replay would wipe the rows.
    ///
    /// - Returns: false if the attempt has ended meanwhile.
    /// - Throws: an error of this replica, after which the engine must be opened again.
    package func install() throws(RecordStoreError) -> Bool {
        precondition(isSealed, "group \(store.group): unchecked rows cannot be installed")
        return try store.removing.withLock { _ throws(RecordStoreError) in
            guard try store.state(staging: attempt) != nil else { return false }
            try storage { () throws(StorageError) in try replacement.install() }
            return true
        }
    }
}

extension RecordStore {
    /// From the engine, because the copy in memory follows a commit only after `removing` is released.
    fileprivate func state(staging attempt: LogIndex) throws(RecordStoreError) -> AppliedState? {
        guard trust != .distrusted else { return nil }
        let view = try storage { () throws(StorageError) in try engine.makeReadView() }
        let state = try AppliedState.load(from: view, layout)
        return state.restoreProgress.stagingAttempt == attempt ? state : nil
    }

    /// False if the range cannot be read.
    func isEmpty(_ range: RawRange) -> Bool {
        guard let view = try? engine.makeReadView(),
            let cursor = try? TableView(view: view, pending: nil).cursor(range)
        else { return false }
        return cursor.key == nil
    }
}
