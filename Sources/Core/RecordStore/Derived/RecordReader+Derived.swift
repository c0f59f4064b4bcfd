import Primitives
import RecordModel
import StorageEngine

/// Reads of the derived index (docs/formats/derived-index.md). It describes the live versions only.
extension RecordReader {
    /// nil if no pass has begun.
    package func derivedState() throws(RecordReadFailure) -> DerivedIndexState? {
        try read { shard throws(RecordStoreError) in try shard.derivedState() }
    }

    /// The definition that the current pass began with.
    package func derivedDefinition() throws(RecordReadFailure) -> Bytes? {
        try read { shard throws(RecordStoreError) in try shard.derivedDefinition() }
    }

    /// The entry of a version that a posting names.
    package func derivedEntry(at position: VersionPosition) throws(RecordReadFailure)
        -> DerivedEntry
    {
        try read { shard throws(RecordStoreError) in
            guard let entry = try shard.derivedEntry(at: position) else {
                throw .inconsistent("a term in table derived has no entry")
            }
            return entry
        }
    }

    /// Keys of live records that have no entry although the pass does not have to visit them.
    ///
    /// - Parameter oversized: include those that will never get one.
    package func unindexedKeys(
        prefix: Bytes, oversized: Bool, limit: Int
    ) throws(RecordReadFailure) -> [Bytes] {
        try read { shard throws(RecordStoreError) in
            var keys: [Bytes] = []
            for kind in oversized ? [KeyLayout.DerivedRow.pending, .oversized] : [.pending] {
                let rows = TermRange.prefix(layout.derived(kind, key: prefix))
                let cursor = try shard.tables.cursor(RawRange(lower: rows.lower, upper: rows.upper))
                while let row = cursor.key, keys.count < limit {
                    keys.append(Bytes(row.dropFirst(KeyLayout.derivedPrefixBytes)))
                    try cursor.advance()
                }
            }
            return keys
        }
    }

    /// The postings of a range of terms, ordered by term and then by position.
    package func postings(in range: TermRange) throws(RecordReadFailure) -> PostingCursor {
        PostingCursor(rows: try rows(of: range, descending: false))
    }

    package func terms(in range: TermRange, descending: Bool) throws(RecordReadFailure)
        -> DistinctTermCursor
    {
        DistinctTermCursor(
            rows: try rows(of: range, descending: descending), layout: layout,
            descending: descending)
    }

    /// The postings of one term whose positions are in a range.
    package func postings(
        of term: Bytes, in positions: Range<VersionPosition>, descending: Bool
    ) throws(RecordReadFailure) -> TermCursor {
        let range = RawRange(
            lower: layout.derived(term: term, positions.lowerBound),
            upper: layout.derived(term: term, positions.upperBound))
        return try TermCursor(
            rowCursor(range, descending: descending), term: term, layout: layout,
            descending: descending)
    }

    private func rows(of terms: TermRange, descending: Bool) throws(RecordReadFailure) -> RowCursor
    {
        try rowCursor(
            RawRange(
                lower: layout.derived(term: terms.lower), upper: layout.derived(term: terms.upper)),
            descending: descending)
    }

    private func rowCursor(_ rows: RawRange, descending: Bool) throws(RecordReadFailure)
        -> RowCursor
    {
        try read { _ throws(RecordStoreError) in try RowCursor(view, rows, descending: descending) }
    }

    func read<Value>(
        _ body: (ShardView) throws(RecordStoreError) -> Value
    ) throws(RecordReadFailure) -> Value {
        let shard = try shard()
        return try reading { () throws(RecordStoreError) in try body(shard) }
    }
}

package struct PostingCursor {
    let rows: RowCursor

    package func next() throws(RecordReadFailure) -> DerivedPosting? {
        try reading { () throws(RecordStoreError) in
            guard let row = try rows.next() else { return nil }
            return try KeyLayout.parse(derivedTerm: row)
        }
    }
}

/// Iterates over a range of an engine view in either direction.
final class RowCursor {
    /// nil once the range has ended.
    private var iterator: (any EngineIterator)?
    private let descending: Bool
    private var hasBegun = false

    init(_ view: any ReadView, _ rows: RawRange, descending: Bool) throws(RecordStoreError) {
        self.descending = descending
        guard !rows.isEmpty else { return }
        iterator = try storage { () throws(StorageError) in
            try view.makeIterator(lower: rows.lower, upper: rows.upper)
        }
        seek(to: descending ? rows.upper : rows.lower)
    }

    /// The next row is then the first at or beyond the key, in the cursor's direction.
    func seek(to key: Bytes) {
        if descending { iterator?.seekBackwards(to: key) } else { iterator?.seek(to: key) }
        hasBegun = false
    }

    /// The key of the next row.
    func next() throws(RecordStoreError) -> Bytes? { try step()?.key }

    /// The position at the end of the next row's key.
    func nextPosition(from start: Int) throws(RecordStoreError) -> VersionPosition? {
        guard let iterator = try step() else { return nil }
        return try iterator.withKey {
            (row: Span<UInt8>) throws(RecordStoreError) -> VersionPosition in
            try KeyLayout.position(in: row, from: start)
        }
    }

    private func step() throws(RecordStoreError) -> (any EngineIterator)? {
        guard let iterator else { return nil }
        if hasBegun { if descending { iterator.previous() } else { iterator.next() } }
        hasBegun = true
        if iterator.isValid { return iterator }
        try storage { () throws(StorageError) in try iterator.checkStatus() }
        self.iterator = nil
        return nil
    }

    /// The value of the row that `next` returned.
    var value: Bytes { iterator?.value ?? [] }
}
