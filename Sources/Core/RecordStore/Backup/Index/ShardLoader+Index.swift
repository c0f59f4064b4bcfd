import Primitives
import RecordModel

/// The entries of a restored index. Several threads may work on different slices.
///
/// An archived entry is used only for the very version that it describes. The index is therefore the same whatever has
/// been added to the point's rows or left out of them, and whichever packs are lost.
extension ShardLoader {
    /// What `join` has found.
    package struct Join: Sendable {
        /// Archived entries and postings here are not used. Live versions here must be derived.
        package private(set) var dropped = PositionSet()
        /// The lowest and highest key of those versions.
        package private(set) var missing: (lower: Bytes, upper: Bytes)?
        package fileprivate(set) var reused = 0
        /// Entries of the sample, and those of them that differ from their records.
        package fileprivate(set) var compared = 0
        package fileprivate(set) var differing = 0

        package init() {}

        /// Each live version has its entry, each entry has its version, and the sample agrees.
        package var isExact: Bool { dropped.rangeCount == 0 && differing == 0 }

        /// - Parameter next: of the following positions.
        package mutating func append(_ next: Join) {
            dropped.append(next.dropped)
            (reused, compared) = (reused + next.reused, compared + next.compared)
            differing += next.differing
            if let (lower, upper) = next.missing {
                miss(lower)
                miss(upper)
            }
        }

        fileprivate mutating func drop(_ position: VersionPosition, extending: Bool) {
            dropped.append(position, extending: extending)
        }

        fileprivate mutating func miss(_ key: Bytes) {
            let (lower, upper) = missing ?? (key, key)
            missing = (key.precedes(lower) ? key : lower, upper.precedes(key) ? key : upper)
        }
    }

    /// What `entryRows` has made.
    package struct Entries: Sendable {
        /// Engine rows, ascending.
        package var pieces: [PackedRows] = []
        /// The sum of the rows' hashes.
        package var digest: UInt64 = 0
        /// For `PostingMerge`.
        package var run: [PackedRows] = []
    }

    /// Above the state and the definition in table `derived`, and below its other rows.
    package var keyBeforeEntries: Bytes { layout.derived(.entry) }

    /// Stands for the terms of a failed record in a sample. It is no valid list.
    private static let failedSample: Bytes = [0xFF]

    /// Matches archived entries with the rows of `Output.awaiting`.
    package func join(_ slice: IndexSlice) throws -> Join {
        var (join, isInGap) = (Join(), false)
        try slice.forEach { archived, live in
            guard let archived, let live, try describes(archived, live) else {
                if let live { join.miss(Bytes(live.key)) }
                if let position = (archived ?? live)?.position {
                    join.drop(position, extending: isInGap)
                }
                return isInGap = true
            }
            isInGap = false
            join.reused += 1
            var offset = 0
            let expected = try PackedRows.field(in: live.terms, at: &offset)
            if !expected.isEmpty {
                join.compared += 1
                if PackedRows.compare(expected, archived.terms) != 0 { join.differing += 1 }
            }
        }
        return join
    }

    private func describes(_ entry: RawEntry, _ live: RawEntry) throws -> Bool {
        guard let isTransient = index?.isTransient, entry.microseconds == live.microseconds,
            PackedRows.compare(entry.key, live.key) == 0
        else { return false }
        var (last, isUsable) = (PackedRows.Raw(start: nil, count: 0), true)
        try entry.forEachTerm { term in
            if PackedRows.compare(last, term) >= 0 || isTransient(term) { isUsable = false }
            last = term
        }
        return isUsable
    }

    /// Derives the terms that `derive` has left for later, of the live versions at some positions.
    package func deriveTerms(
        of batch: Batch, at positions: PositionSet, emit: (Output) throws -> Void
    ) throws {
        guard let index else { return }
        var rows = Output()
        try batch.forEach { _, row, isCurrent in
            let position = VersionPosition(revision: row.modRevision, subRevision: row.subRevision)
            guard isCurrent, row.modRevision <= index.derivedAfter, positions.contains(position),
                let record = try row.decoded().record
            else { return }
            addEntry(of: record, at: position, index, to: &rows)
            guard rows.bytes >= Self.outputBytesTarget else { return }
            try emit(rows)
            rows.removeAll()
        }
        try emit(rows)
    }

    /// Merges the archived entries that are kept with those of `Output.entries`.
    ///
    /// - Parameters:
    ///   - invertsArchived: the run also has the postings of the archived entries.
    ///   - hash: for the digest.
    ///   - seed: as for `SortSlot.sort`.
    package func entryRows(
        _ slice: IndexSlice, dropping dropped: PositionSet, invertsArchived: Bool,
        pieceBytes: Int, hash: (PackedRows.Raw) throws -> UInt64, seed: UInt64
    ) throws -> Entries {
        var result = Entries()
        let (rows, key, value, inverter) = (
            PostingBuffer(), PostingBuffer(), PostingBuffer(), PostingInverter()
        )
        layout.derived(.entry).withUnsafeBytes { key.append($0) }
        try slice.forEach { archived, derived in
            guard let entry = derived ?? archived,
                derived != nil || !dropped.contains(entry.position)
            else { return }
            if derived != nil || invertsArchived { try inverter.add(entry) }
            // The bytes of `KeyLayout.derivedRow`, without an allocation for each term.
            key.count = KeyLayout.derivedPrefixBytes
            key.append(entry.position)
            value.count = 0
            value.append(DerivedValue.formatVersion)
            value.append(field: entry.key)
            value.append(varint: entry.microseconds)
            value.append(entry.terms)
            var crc = CRC32C()
            crc.update(key.bytes)
            crc.update(value.bytes)
            withUnsafeBytes(of: crc.value.littleEndian) { value.append($0) }
            result.digest &+= try hash(value.bytes)
            rows.append(field: key.bytes)
            rows.append(field: value.bytes)
            if rows.count >= pieceBytes { result.pieces.append(rows.take()) }
        }
        if rows.count > 0 { result.pieces.append(rows.take()) }
        result.run = try inverter.run(seed: seed)
        return result
    }

    func addEntry(
        of record: Record, at position: VersionPosition, _ index: Index, to rows: inout Output
    ) {
        guard let terms = index.terms(record).terms else {
            return rows.failed.append(
                layout.derived(.failed, key: record.key), StoredIndexEntry.value)
        }
        var value = Self.head(of: record)
        value.writeList(terms) { $0.writeLengthPrefixed($1) }
        rows.entries.append(position.sortKey, value.bytes)
    }

    /// - Parameter expected: set for a version of the sample.
    func addAwaiting(
        _ record: Record, at position: VersionPosition,
        expecting expected: DerivedTerms?, to rows: inout Output
    ) {
        var (value, list) = (Self.head(of: record), ByteWriter())
        if let terms = expected?.terms {
            list.writeList(terms) { $0.writeLengthPrefixed($1) }
        } else if expected != nil {
            list.writeRaw(Self.failedSample)
        }
        value.writeLengthPrefixed(list.bytes)
        rows.awaiting.append(position.sortKey, value.bytes)
    }

    private static func head(of record: Record) -> ByteWriter {
        var value = ByteWriter(reserving: 960)
        value.writeLengthPrefixed(record.key)
        value.writeVarint(record.timestamp.microseconds)
        return value
    }
}
