import Primitives
import RecordModel

/// Computes the engine rows of a restored shard from its versions.
///
/// For each batch, `versionRows` gives the rows of `current` and `history` in order, and `derive` checks the versions and
/// gives their other rows, unsorted. Several threads may work on different batches. `stateRows` then adds the shard's own
/// rows. `ShardLoader+Index` builds the derived index.
package struct ShardLoader: Sendable {
    /// Starts the ID of a restore that the cluster activates by itself.
    package static let restoreIDPrefix = "offline:"
    package static let term = Term(1)

    /// The derived index to build.
    package struct Index: Sendable {
        package let generation: UInt64
        let definition: Bytes
        package let terms: @Sendable (Record) -> DerivedTerms
        /// Whether a term depends on more than its record. A point's entry with such a term is not used.
        package let isTransient: @Sendable (PackedRows.Raw) -> Bool
        /// `derive` computes the terms of the versions above this revision, and leaves the others for later.
        package var derivedAfter = Revision.none
        /// Set if a point's entries may be used. The cluster then derives them again.
        package var sample: Sample?

        package init(
            generation: UInt64, definition: Bytes,
            terms: @escaping @Sendable (Record) -> DerivedTerms,
            isTransient: @escaping @Sendable (PackedRows.Raw) -> Bool
        ) {
            (self.generation, self.definition, self.terms) = (generation, definition, terms)
            self.isTransient = isTransient
        }
    }

    /// The versions whose archived entries are compared with their records.
    package struct Sample: Sendable {
        private let hash: KeyedHash
        private let limit: UInt64?

        /// Takes about `count` of `total` versions, which the hash's key chooses.
        package init(_ count: UInt64, of total: UInt64, by hash: KeyedHash) {
            self.hash = hash
            limit = count < total ? UInt64.max / total * count : nil
        }

        func contains(_ position: VersionPosition) -> Bool {
            limit.map { hash.of(position) < $0 } ?? true
        }
    }

    /// Unsorted rows, by the sort that they need.
    package struct Output: Sendable {
        /// Engine rows of the tables other than `current`, `history` and `derived`.
        package var tables = PackedRows()
        /// By `VersionPosition.sortKey`: the live versions that need an archived entry, for `join`.
        package var awaiting = PackedRows()
        /// By `VersionPosition.sortKey`: entries that have been derived, for `entryRows`.
        package var entries = PackedRows()
        /// Engine rows.
        package var failed = PackedRows()

        var bytes: Int {
            tables.bytes.count + awaiting.bytes.count + entries.bytes.count + failed.bytes.count
        }

        mutating func removeAll() {
            tables.bytes.removeAll(keepingCapacity: true)
            awaiting.bytes.removeAll(keepingCapacity: true)
            entries.bytes.removeAll(keepingCapacity: true)
            failed.bytes.removeAll(keepingCapacity: true)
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
        fileprivate(set) var newest = HybridTimestamp.zero
        fileprivate(set) var last: RestoreState.Position?

        package init() {}

        /// - Parameter next: of the following keys.
        package mutating func append(_ next: Tally) {
            (rowCount, records) = (rowCount + next.rowCount, records + next.records)
            digest.add(next.digest)
            (newest, last) = (max(newest, next.newest), next.last ?? last)
        }
    }

    let layout: KeyLayout
    let point: RestoreCommand.Point
    let metadata: KeyspaceMetadata
    private let leases: Set<LeaseID>
    package var index: Index?
    /// The terms that queries refuse get no rows. It needs cluster level 6.
    package var omitsRetiredTerms = false

    package init(
        keyspace: KeyspaceID, point: RestoreCommand.Point,
        metadata: KeyspaceMetadata, retiredTerms: RetiredTerms? = nil
    ) throws(RecordStoreError) {
        if let fault = point.fault ?? point.jumpFault { throw .inconsistent(fault) }
        (self.point, self.metadata) = (point, metadata)
        layout = KeyLayout(
            group: keyspace.group, keyspace: keyspace,
            retiredTerms: keyspace.isFHIR ? retiredTerms : nil)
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

    static let outputBytesTarget = 64 << 10

    package func derive(
        _ batch: Batch, progress: (UInt64) -> Void = { _ in }, emit: (Output) throws -> Void
    ) throws -> Tally {
        var (restore, tally, rows) = (RestoreState("", to: point), Tally(), Output())
        var terms: [IndexTerm] = []
        func flush() throws {
            try emit(rows)
            rows.removeAll()
            progress(restore.progress.rowCount - tally.rowCount)
            tally.rowCount = restore.progress.rowCount
        }
        try batch.forEach { key, row, isCurrent in
            var fields = ByteReader(row.fields)
            let version = try RecordVersion(key: key, decodingFields: &fields, reusing: &terms)
            try fields.expectEnd()
            if let fault = restore.fault(in: version, skipped: point.skippedRevisions) {
                throw RecordStoreError.inconsistent("a row of the backup: \(fault)")
            }
            addChange(version, after: restore.last, to: &rows.tables)
            restore.take(version)
            if isCurrent, let record = version.record {
                addLive(record, at: version.position, to: &rows)
                tally.records += 1
            }
            if rows.bytes >= Self.outputBytesTarget { try flush() }
        }
        try flush()
        for piece in batch.pieces { tally.digest.add(rows: piece) }
        (tally.newest, tally.last) = (restore.newestTimestamp, restore.last)
        return tally
    }

    /// - Parameter tally: of all keys.
    /// - Parameter entriesDigest: the sum of those of `entryRows`.
    package func stateRows(
        restoreID: String, _ tally: Tally, entriesDigest: UInt64 = 0
    ) -> [(Bytes, Bytes)] {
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
            let pass = state.appliedIndex.rawValue
            var complete = DerivedIndexState(
                generation: index.generation, pass: pass, cursor: nil, visited: tally.records,
                packing: .restored(through: point.revision, pass: pass))
            if index.sample != nil { complete.verification = .init() }
            rows.append((stateRow, complete.encode(under: stateRow)))
            rows.append(
                (
                    definitionRow,
                    DerivedValue.encode(under: definitionRow) {
                        $0.writeLengthPrefixed(index.definition)
                    }
                ))
            // A replica with another index must not pass for the same: another release may have restored it, or only
            // one of two runs may have noticed a forged entry.
            state.digest.add(index.definition)
            state.digest.add(complete.encode(under: stateRow))
            state.digest.add(entriesDigest)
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

    private func addLive(_ record: Record, at position: VersionPosition, to rows: inout Output) {
        let cover: TermCover? =
            omitsRetiredTerms && index != nil
            ? TermCover(key: record.key, in: layout) : nil
        for term in record.terms where cover?.claim(of: term) ?? .row == .row {
            rows.tables.append(layout.index(term, record.key), StoredIndexEntry.value)
        }
        if record.lease != 0, leases.contains(LeaseID(record.lease)) {
            rows.tables.append(
                layout.leaseKey(LeaseID(record.lease), record.key), StoredLeaseKey.value)
        }
        guard let index else { return }
        if position.revision > index.derivedAfter {
            addEntry(of: record, at: position, index, to: &rows)
        } else if let sample = index.sample {
            addAwaiting(
                record, at: position,
                expecting: sample.contains(position) ? index.terms(record) : nil, to: &rows)
        }
    }
}
