import Primitives
import RecordModel
import StorageEngine

/// Builds a restored shard in the engine of a node that has never run, by ingesting sorted files.
///
/// 1. `ingest` stores a batch of keys in `current` and `history`.
/// 2. `readBack` reads a range of keys again, checks it, and produces its rows of every other table, unsorted.
/// 3. `stateRows` adds the shard's own rows, and `install` ingests them all in order. The shard is then a verified
///    restore at log index 1, which the cluster activates when it first has a leader.
///
/// Several threads may run the first two steps on different keys.
package struct ShardLoader: Sendable {
    /// Starts the ID of a restore that the cluster activates by itself.
    package static let restoreIDPrefix = "offline:"
    package static let term = Term(1)

    /// The derived index to build.
    package struct Index: Sendable {
        let generation: UInt64
        let definition: Bytes
        let terms: @Sendable (Record) -> DerivedTerms

        package init(
            generation: UInt64, definition: Bytes,
            terms: @escaping @Sendable (Record) -> DerivedTerms
        ) {
            (self.generation, self.definition, self.terms) = (generation, definition, terms)
        }
    }

    /// What `readBack` has found.
    package struct Tally: Sendable {
        package fileprivate(set) var rowCount: UInt64 = 0
        package fileprivate(set) var digest = LogicalDigest()
        fileprivate var records: UInt64 = 0
        fileprivate var newest = HybridTimestamp.zero
        fileprivate var last: RestoreState.Position?

        package init() {}

        /// - Parameter next: of the following keys.
        package mutating func append(_ next: Tally) {
            (rowCount, records) = (rowCount + next.rowCount, records + next.records)
            digest.add(next.digest)
            (newest, last) = (max(newest, next.newest), next.last ?? last)
        }
    }

    private let engine: any StorageEngine
    private let layout: KeyLayout
    private let point: RestoreCommand.Point
    private let metadata: KeyspaceMetadata
    private let leases: Set<LeaseID>
    package var index: Index?

    package init(
        engine: any StorageEngine, keyspace: KeyspaceID, point: RestoreCommand.Point,
        metadata: KeyspaceMetadata
    ) throws(RecordStoreError) {
        if let fault = point.fault ?? point.jumpFault { throw .inconsistent(fault) }
        (self.engine, self.point, self.metadata) = (engine, point, metadata)
        layout = KeyLayout(group: keyspace.group, keyspace: keyspace)
        leases = Set(metadata.leases.map(\.id))
    }

    /// Whether `install` has finished.
    package func isInstalled() throws(RecordStoreError) -> Bool {
        try AppliedState.load(from: try view(), layout).restore != nil
    }

    private func view() throws(RecordStoreError) -> any ReadView {
        try storage { () throws(StorageError) in try engine.makeReadOnceView() }
    }

    // MARK: Versions

    /// Durable when it returns.
    ///
    /// - Parameters:
    ///   - pieces: all versions of some keys: whole rows in key order, the versions of a key from the oldest on.
    ///   - lower: the last key of the batch before.
    package func ingest(_ pieces: [ArraySlice<UInt8>], after lower: Bytes?) throws {
        // Batches must not overlap, or RocksDB would have to merge them.
        let spans = [
            KeySpan(
                lower: lower.map { layout.current($0) + [0, 0] } ?? layout.currentRange.lower,
                upper: layout.currentRange.upper),
            KeySpan(
                lower: lower.map { layout.history(of: $0).upper + [0] }
                    ?? layout.historyRange.lower, upper: layout.historyRange.upper),
        ]
        var tables: [(any Replacement)?] = [nil, nil]
        func write(_ key: Bytes, _ row: RowView, isNewest: Bool) throws {
            let table = isNewest && !row.isDeletion ? 0 : 1
            if tables[table] == nil {
                tables[table] = try engine.makeReplacement(of: [spans[table]])
            }
            try tables[table]?.add(
                table == 0
                    ? layout.current(key) : layout.history(key, row.modRevision, row.subRevision),
                StoredVersion.encode(key: key, fields: row.fields))
        }
        // Which table a row belongs in depends on the next one.
        var pending: (key: Bytes, row: RowView)?
        for var rest in pieces {
            while !rest.isEmpty {
                let row = try RowView(taking: &rest)
                let key = Bytes(row.key)
                if let (last, before) = pending, last == key {
                    guard
                        (before.modRevision, before.subRevision) < (
                            row.modRevision, row.subRevision
                        )
                    else {
                        throw RecordStoreError.inconsistent(
                            "versions in the backup are out of order")
                    }
                } else if !(pending?.key ?? lower ?? []).precedes(key) {
                    throw RecordStoreError.inconsistent(
                        "keys in the backup are empty or out of order")
                }
                if let pending { try write(pending.key, pending.row, isNewest: pending.key != key) }
                pending = (key, row)
            }
        }
        guard let (last, row) = pending else { return }
        try write(last, row, isNewest: true)
        try tables[0]?.install(below: layout.current(last) + [0])
        try tables[1]?.install(below: layout.history(of: last).upper)
    }

    // MARK: The other tables

    /// - Parameter emit: receives the engine key and value of each row for `install`.
    package func readBack(
        after lower: Bytes?, through upper: Bytes, progress: (UInt64) -> Void = { _ in },
        emit: (Bytes, Bytes) throws -> Void
    ) throws -> Tally {
        var (restore, tally) = (RestoreState("", to: point), Tally())
        let scan = try RowScan(
            layout, TableView(view: try view(), pending: nil),
            after: lower.map {
                .init(key: $0, revision: Revision(.max), subRevision: .max, isCurrent: true)
            })
        var undigested = ByteWriter()
        while let row = try scan.next(), !upper.precedes(row.key) {
            var fields = ByteReader(row.fields)
            let version = try RecordVersion(key: row.key, decodingFields: &fields)
            try fields.expectEnd()
            if let fault = restore.fault(in: version, skipped: point.skippedRevisions) {
                throw RecordStoreError.inconsistent("a row of the backup: \(fault)")
            }
            try derive(version, isCurrent: row.place.isCurrent, after: restore.last, emit)
            restore.take(version)
            if row.place.isCurrent { tally.records += 1 }
            VersionRow.encode(key: row.key, fields: row.fields, into: &undigested)
            if undigested.count >= 64 << 10 {
                progress(tally.digest.add(rows: undigested.bytes[...]))
                undigested = ByteWriter(reserving: 80 << 10)
            }
        }
        progress(tally.digest.add(rows: undigested.bytes[...]))
        (tally.rowCount, tally.newest, tally.last) = (
            restore.progress.rowCount, restore.newestTimestamp, restore.last
        )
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

    private func derive(
        _ version: RecordVersion, isCurrent: Bool, after last: RestoreState.Position?,
        _ emit: (Bytes, Bytes) throws -> Void
    ) throws {
        let previous = last.flatMap { $0.version > 0 && $0.key == version.key ? $0 : nil }
            .map { VersionPosition(revision: $0.modRevision, subRevision: $0.subRevision) }
        let change = layout.change(version, over: previous)
        try emit(change.row, change.value)
        if let late = layout.late(version) { try emit(late.row, late.value) }
        guard isCurrent, let record = version.record else { return }
        for term in record.terms {
            try emit(layout.index(term, record.key), StoredIndexEntry.value)
        }
        if record.lease != 0, leases.contains(LeaseID(record.lease)) {
            try emit(layout.leaseKey(LeaseID(record.lease), record.key), StoredLeaseKey.value)
        }
        guard let terms = index?.terms(record) else { return }
        let position = VersionPosition(
            revision: version.modRevision, subRevision: version.subRevision)
        let entry = layout.derivedRow(of: terms, at: position, version.timestamp)
        try emit(entry.key, entry.value)
        for term in terms.terms ?? [] {
            try emit(layout.derived(term: term, position), StoredIndexEntry.value)
        }
    }

    /// - Parameter next: the rows of `readBack` and `stateRows` in key order; nil after the last.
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
