import Primitives
import RecordModel

/// Computes the engine rows of a restored shard from its versions.
///
/// For each batch, `versionRows` gives the rows of `current` and `history` in order, and `derive` checks the versions and
/// gives their rows of every other table, unsorted. Several threads may work on different batches. `stateRows` then adds
/// the shard's own rows.
package struct ShardLoader: Sendable {
    /// Starts the ID of a restore that the cluster activates by itself.
    package static let restoreIDPrefix = "offline:"
    package static let term = Term(1)

    /// The derived index to build.
    package struct Index: Sendable {
        package let generation: UInt64
        let definition: Bytes
        package let terms: @Sendable (Record) -> DerivedTerms

        package init(
            generation: UInt64, definition: Bytes,
            terms: @escaping @Sendable (Record) -> DerivedTerms
        ) {
            (self.generation, self.definition, self.terms) = (generation, definition, terms)
        }
    }

    /// All versions of some keys.
    package struct Batch: Sendable {
        /// Whole rows in key order, the versions of a key from the oldest on.
        package var pieces: [ArraySlice<UInt8>]
        /// The last key before the batch, and its own last key.
        package var lower: Bytes?
        package var upper: Bytes

        package init(pieces: [ArraySlice<UInt8>], lower: Bytes?, upper: Bytes) {
            (self.pieces, self.lower, self.upper) = (pieces, lower, upper)
        }

        /// Throws if the rows are out of order.
        package func forEach(_ body: (_ key: Bytes, RowView, _ isCurrent: Bool) throws -> Void)
            throws
        {
            // Whether a row is the live version depends on the next one.
            var (key, pending) = (lower ?? [], RowView?.none)
            for var rest in pieces {
                while !rest.isEmpty {
                    let row = try RowView(taking: &rest)
                    let next = Bytes(row.key)
                    if key.precedes(next) {
                        if let pending { try body(key, pending, !pending.isDeletion) }
                    } else if let pending, key == next {
                        guard
                            (pending.modRevision, pending.subRevision) < (
                                row.modRevision, row.subRevision
                            )
                        else {
                            throw RecordStoreError.inconsistent(
                                "versions in the backup are out of order")
                        }
                        try body(key, pending, false)
                    } else {
                        throw RecordStoreError.inconsistent(
                            "keys in the backup are empty or out of order")
                    }
                    (key, pending) = (next, row)
                }
            }
            if let pending { try body(key, pending, !pending.isDeletion) }
        }
    }

    /// What `derive` has found.
    package struct Tally: Sendable {
        package fileprivate(set) var rowCount: UInt64 = 0
        package fileprivate(set) var digest = LogicalDigest()
        package fileprivate(set) var records: UInt64 = 0
        /// Records whose terms came from an archived entry.
        package fileprivate(set) var reused: UInt64 = 0
        fileprivate(set) var newest = HybridTimestamp.zero
        fileprivate(set) var last: RestoreState.Position?

        package init() {}

        /// - Parameter next: of the following keys.
        package mutating func append(_ next: Tally) {
            (rowCount, records) = (rowCount + next.rowCount, records + next.records)
            reused += next.reused
            digest.add(next.digest)
            (newest, last) = (max(newest, next.newest), next.last ?? last)
        }
    }

    let layout: KeyLayout
    let point: RestoreCommand.Point
    let metadata: KeyspaceMetadata
    private let leases: Set<LeaseID>
    package var index: Index?

    package init(
        keyspace: KeyspaceID, point: RestoreCommand.Point,
        metadata: KeyspaceMetadata
    ) throws(RecordStoreError) {
        if let fault = point.fault ?? point.jumpFault { throw .inconsistent(fault) }
        (self.point, self.metadata) = (point, metadata)
        layout = KeyLayout(group: keyspace.group, keyspace: keyspace)
        leases = Set(metadata.leases.map(\.id))
    }

    /// - Parameter emit: receives each row, and whether it belongs in `current` or in `history`.
    package func versionRows(
        of batch: Batch, emit: (Bytes, Bytes, _ isCurrent: Bool) throws -> Void
    ) throws {
        try batch.forEach { key, row, isCurrent in
            try emit(
                isCurrent
                    ? layout.current(key) : layout.history(key, row.modRevision, row.subRevision),
                StoredVersion.encode(key: key, fields: row.fields), isCurrent)
        }
    }

    /// - Parameter archived: finds a live version's entry of the index's generation. Other versions' terms are derived.
    package func derive(
        _ batch: Batch, archived: (RowView) throws -> ExportedEntry? = { _ in nil },
        progress: (UInt64) -> Void = { _ in }, emit: (PackedRows) throws -> Void
    ) throws -> Tally {
        var (restore, tally, rows) = (RestoreState("", to: point), Tally(), PackedRows())
        func flush() throws {
            try emit(rows)
            rows.bytes.removeAll(keepingCapacity: true)
            progress(restore.progress.rowCount - tally.rowCount)
            tally.rowCount = restore.progress.rowCount
        }
        try batch.forEach { key, row, isCurrent in
            var fields = ByteReader(row.fields)
            let version = try RecordVersion(key: key, decodingFields: &fields)
            try fields.expectEnd()
            if let fault = restore.fault(in: version, skipped: point.skippedRevisions) {
                throw RecordStoreError.inconsistent("a row of the backup: \(fault)")
            }
            addChange(version, after: restore.last, to: &rows)
            restore.take(version)
            if isCurrent, let record = version.record {
                let entry = try archived(row)
                try addLive(record, row, entry, to: &rows)
                tally.records += 1
                if entry != nil { tally.reused += 1 }
            }
            if rows.bytes.count >= 64 << 10 { try flush() }
        }
        try flush()
        for piece in batch.pieces { tally.digest.add(rows: piece) }
        (tally.newest, tally.last) = (restore.newestTimestamp, restore.last)
        return tally
    }

    /// - Parameter tally: of all keys.
    package func stateRows(restoreID: String, _ tally: Tally) -> [(Bytes, Bytes)] {
        var restore = RestoreState(restoreID, to: point)
        (restore.progress.rowCount, restore.progress.digest) = (tally.rowCount, tally.digest)
        (restore.newestTimestamp, restore.last) = (tally.newest, tally.last)
        var state = AppliedState(keyspace: layout.keyspace)
        (state.appliedIndex, state.appliedTerm) = (LogIndex(1), Self.term)
        state.finish(&restore)
        state.skippedRevisions = point.skippedRevisions
        state.digest.add(tally.digest.bytes)
        var rows = layout.rows(of: metadata, in: state)
        if let index {
            let (stateRow, definitionRow) = (layout.derived(.state), layout.derived(.definition))
            let complete = DerivedIndexState(
                generation: index.generation, pass: state.appliedIndex.rawValue, cursor: nil,
                visited: tally.records)
            rows.append((stateRow, complete.encode(under: stateRow)))
            rows.append(
                (
                    definitionRow,
                    DerivedValue.encode(under: definitionRow) {
                        $0.writeLengthPrefixed(index.definition)
                    }
                ))
            // A replica that another release has restored without the index must not pass for the same.
            state.digest.add(index.definition)
        }
        // With the mark, the log starts after index 1, so a member without this state gets a group snapshot.
        let mark = InstallationMark(index: state.appliedIndex, term: state.appliedTerm)
        return rows + [
            (KeyLayout.applied(layout.group), state.encode(group: layout.group)),
            (KeyLayout.installation(layout.group), mark.encode(layout.group)),
        ]
    }

    private func addChange(
        _ version: RecordVersion, after last: RestoreState.Position?, to rows: inout PackedRows
    ) {
        let previous = last.flatMap { $0.version > 0 && $0.key == version.key ? $0 : nil }
            .map { VersionPosition(revision: $0.modRevision, subRevision: $0.subRevision) }
        let change = layout.change(version, over: previous)
        rows.append(change.row, change.value)
        if let late = layout.late(version) { rows.append(late.row, late.value) }
    }

    private func addLive(
        _ record: Record, _ row: RowView, _ entry: ExportedEntry?, to rows: inout PackedRows
    ) throws {
        for term in record.terms {
            rows.append(layout.index(term, record.key), StoredIndexEntry.value)
        }
        if record.lease != 0, leases.contains(LeaseID(record.lease)) {
            rows.append(layout.leaseKey(LeaseID(record.lease), record.key), StoredLeaseKey.value)
        }
        guard let index else { return }
        if let entry { return try addDerived(entry.terms, of: row, to: &rows) }
        guard let terms = index.terms(record).terms else {
            return rows.append(layout.derived(.oversized, key: record.key), StoredIndexEntry.value)
        }
        var list = ByteWriter(reserving: 1_024)
        list.writeList(terms) { $0.writeLengthPrefixed($1) }
        try list.bytes.withUnsafeBytes { try addDerived($0, of: row, to: &rows) }
    }

    /// The rows of `KeyLayout.derivedRow` and `derived(term:_:)`, without an allocation per term.
    private func addDerived(_ terms: PackedRows.Raw, of row: RowView, to rows: inout PackedRows)
        throws
    {
        let entry = layout.derived(
            entry: VersionPosition(revision: row.modRevision, subRevision: row.subRevision))
        let value = DerivedValue.encode(under: entry) {
            $0.writeLengthPrefixed(row.key)
            $0.writeVarint(row.microseconds)
            $0.writeRaw(terms.assumingMemoryBound(to: UInt8.self))
        }
        rows.append(entry, value)
        let start = KeyLayout.derivedPrefixBytes
        let tail: Bytes = [OrderedBytes.escape, OrderedBytes.terminator] + entry[start...]
        // Escaping at most doubles a term.
        let key = UnsafeMutablePointer<UInt8>.allocate(
            capacity: start + 2 * terms.count + tail.count)
        defer { key.deallocate() }
        key.initialize(from: layout.derived(.term), count: start)
        try StoredIndexEntry.value.withUnsafeBytes { present in
            try ExportedEntry.forEach(of: terms) { term in
                var (read, end) = (0, start)
                while read < term.count {
                    let byte = term[read]
                    (key[end], key[end + 1]) = (byte, OrderedBytes.escapedZero)
                    (read, end) = (read + 1, end + (byte == OrderedBytes.escape ? 2 : 1))
                }
                (key + end).initialize(from: tail, count: tail.count)
                rows.append(field: PackedRows.Raw(start: key, count: end + tail.count))
                rows.append(field: present)
            }
        }
    }
}
