import Primitives
import RecordModel
import StorageEngine

/// Builds a restored shard in the engine of a node that has never run, by ingesting sorted files.
///
/// 1. `add` and `flush` ingest `current` and `history`, in batches that end between keys.
/// 2. `readBack` reads them again, checks them, and produces the rows of every other table, unsorted.
/// 3. `install` ingests those in order. The shard is then a verified restore at log index 1, which the cluster
///    activates when it first has a leader.
///
/// For one thread.
package final class ShardLoader {
    /// Starts the ID of a restore that the cluster activates by itself.
    package static let restoreIDPrefix = "offline:"
    package static let term = Term(1)

    private let engine: any StorageEngine
    private let layout: KeyLayout
    private let batchBytes: Int
    private var batch: (current: any Replacement, history: any Replacement)?
    private var bytes = 0
    /// Which table a row belongs in depends on the next one.
    private var pending: (key: Bytes, row: RowView)?

    /// All versions of the keys up to this one are durable. nil: none yet.
    package private(set) var checkpoint: Bytes?

    /// - Parameter checkpoint: of an interrupted load; `add` must be given only higher keys.
    package init(
        engine: any StorageEngine, keyspace: KeyspaceID, checkpoint: Bytes?, batchBytes: Int
    ) {
        self.engine = engine
        self.checkpoint = checkpoint
        self.batchBytes = batchBytes
        layout = KeyLayout(group: keyspace.group, keyspace: keyspace)
    }

    /// Whether `install` has finished.
    package func isInstalled() throws(RecordStoreError) -> Bool {
        try AppliedState.load(from: try view(), layout).restore != nil
    }

    private func view() throws(RecordStoreError) -> any ReadView {
        try storage { () throws(StorageError) in try engine.makeReadOnceView() }
    }

    // MARK: Versions

    /// - Parameter rows: whole rows in key order, the versions of a key from the oldest on.
    /// - Returns: their number.
    @discardableResult
    package func add(_ rows: Bytes) throws(RecordStoreError) -> UInt64 {
        var (rest, count) = (rows[...], UInt64(0))
        while !rest.isEmpty {
            let row: RowView
            do throws(DecodingFailure) { row = try RowView(taking: &rest) } catch {
                throw .inconsistent("a row of the backup cannot be decoded: \(error)")
            }
            let key = Bytes(row.key)
            if let pending, pending.key == key {
                guard
                    (pending.row.modRevision, pending.row.subRevision)
                        < (row.modRevision, row.subRevision)
                else { throw .inconsistent("versions in the backup are out of order") }
                try writePending(isNewest: false)
            } else {
                guard (pending?.key ?? checkpoint ?? []).precedes(key) else {
                    throw .inconsistent("keys in the backup are empty or out of order")
                }
                if bytes >= batchBytes { try flush() } else { try writePending(isNewest: true) }
            }
            pending = (key, row)
            count += 1
        }
        return count
    }

    /// Ingests what has been added. The next row, if there is one, must have a higher key.
    package func flush() throws(RecordStoreError) {
        guard let last = pending?.key else { return }
        try writePending(isNewest: true)
        try storage { () throws(StorageError) in
            // The next batch must not overlap this one, or RocksDB would have to merge them.
            try batch?.current.install(below: layout.current(last) + [0])
            try batch?.history.install(below: layout.history(of: last).upper)
        }
        (batch, bytes, checkpoint) = (nil, 0, last)
    }

    private func writePending(isNewest: Bool) throws(RecordStoreError) {
        guard let (key, row) = pending else { return }
        pending = nil
        bytes += row.encoded.count
        let stored = StoredVersion.encode(key: key, fields: row.fields)
        try storage { () throws(StorageError) in
            let open = if let batch { batch } else { try openBatch() }
            batch = open
            if isNewest, !row.isDeletion {
                try open.current.add(layout.current(key), stored)
            } else {
                try open.history.add(layout.history(key, row.modRevision, row.subRevision), stored)
            }
        }
    }

    private func openBatch() throws(StorageError) -> (
        current: any Replacement, history: any Replacement
    ) {
        let (current, history) = (layout.currentRange, layout.historyRange)
        let lowers = checkpoint.map {
            (layout.current($0) + [0, 0], layout.history(of: $0).upper + [0])
        }
        return (
            try engine.makeReplacement(of: [
                KeySpan(lower: lowers?.0 ?? current.lower, upper: current.upper)
            ]),
            try engine.makeReplacement(of: [
                KeySpan(lower: lowers?.1 ?? history.lower, upper: history.upper)
            ])
        )
    }

    // MARK: The other tables

    /// - Parameter emit: receives the engine key and value of each row for `install`.
    /// - Returns: the count and digest of the rows on disk.
    package func readBack(
        restoreID: String, point: RestoreCommand.Point, metadata: KeyspaceMetadata,
        progress: (UInt64) -> Void, emit: (Bytes, Bytes) throws -> Void
    ) throws -> RestoreProgress {
        if let fault = point.fault ?? point.jumpFault { throw RecordStoreError.inconsistent(fault) }
        var restore = RestoreState(restoreID, to: point)
        let leases = Set(metadata.leases.map(\.id))
        let scan = try RowScan(layout, TableView(view: try view(), pending: nil))
        var undigested = ByteWriter()
        while let row = try scan.next() {
            var fields = ByteReader(row.fields)
            let version = try RecordVersion(key: row.key, decodingFields: &fields)
            try fields.expectEnd()
            if let fault = restore.fault(in: version, skipped: point.skippedRevisions) {
                throw RecordStoreError.inconsistent(
                    "row \(restore.progress.rowCount) of the backup: \(fault)")
            }
            try derive(version, isCurrent: row.place.isCurrent, after: restore.last, leases, emit)
            restore.take(version)
            VersionRow.encode(key: row.key, fields: row.fields, into: &undigested)
            if undigested.count >= 256 << 10 {
                restore.progress.digest.add(rows: undigested.bytes[...])
                undigested = ByteWriter(reserving: 320 << 10)
                progress(restore.progress.rowCount)
            }
        }
        restore.progress.digest.add(rows: undigested.bytes[...])

        var state = AppliedState(keyspace: layout.keyspace)
        (state.appliedIndex, state.appliedTerm) = (LogIndex(1), Self.term)
        state.finish(&restore)
        state.skippedRevisions = point.skippedRevisions
        state.digest.add(restore.progress.digest.bytes)
        for (key, value) in layout.rows(of: metadata, in: state) { try emit(key, value) }
        try emit(KeyLayout.applied(layout.group), state.encode(group: layout.group))
        // With the mark, the log starts after index 1, so a member without this state gets a group snapshot.
        let mark = InstallationMark(index: state.appliedIndex, term: state.appliedTerm)
        try emit(KeyLayout.installation(layout.group), mark.encode(layout.group))
        return restore.progress
    }

    private func derive(
        _ version: RecordVersion, isCurrent: Bool, after last: RestoreState.Position?,
        _ leases: Set<LeaseID>, _ emit: (Bytes, Bytes) throws -> Void
    ) throws {
        let previous = last.flatMap { $0.version > 0 && $0.key == version.key ? $0 : nil }
            .map { VersionPosition(revision: $0.modRevision, subRevision: $0.subRevision) }
        let change = layout.change(version, over: previous)
        try emit(change.row, change.value)
        guard isCurrent, let record = version.record else { return }
        for term in record.terms {
            try emit(layout.index(term, record.key), StoredIndexEntry.value)
        }
        if record.lease != 0, leases.contains(LeaseID(record.lease)) {
            try emit(layout.leaseKey(LeaseID(record.lease), record.key), StoredLeaseKey.value)
        }
    }

    /// - Parameter next: the rows of `readBack` in key order; nil after the last.
    package func install(next: () throws -> (key: Bytes, value: Bytes)?) throws {
        let loaded = [layout.currentRange.lower, layout.historyRange.lower]
        let replacement = try engine.makeReplacement(
            of: layout.replacedSpans.filter { !loaded.contains($0.lower) })
        var last: Bytes = []
        while let (key, value) = try next() {
            guard last.precedes(key) else {
                throw RecordStoreError.inconsistent("two rows of the backup share one revision")
            }
            try replacement.add(key, value)
            last = key
        }
        try replacement.install()
    }
}
