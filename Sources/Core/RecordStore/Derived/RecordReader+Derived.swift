import Primitives
import RecordModel
import StorageEngine

/// Reads of the derived index (docs/formats/derived-index.md). It describes the live versions only.
extension RecordReader {
    /// nil if no pass has begun.
    package func derivedState() throws(RecordReadFailure) -> DerivedIndexState? {
        let state = try read { _ throws(RecordStoreError) in try uncheckedIndexState() }
        remember(packing: state?.packing)
        return state
    }

    private func uncheckedIndexState() throws(RecordStoreError) -> DerivedIndexState? {
        if let known = knownIndexState { return known }
        return try uncheckedShard.derivedState()
    }

    func packing() throws(RecordStoreError) -> DerivedIndexState.Packing? {
        if let known = rememberedPacking { return known }
        let packing = try uncheckedIndexState()?.packing
        remember(packing: packing)
        return packing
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
    package func unindexedKeys(
        prefix: Bytes = [], pending: Bool = true, failed: Bool = false, limit: Int
    ) throws(RecordReadFailure) -> [Bytes] {
        try read { shard throws(RecordStoreError) in
            var keys: [Bytes] = []
            for kind in [KeyLayout.DerivedRow.pending, .failed]
            where kind == .pending ? pending : failed {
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
        PostingCursor(scan: try scan(range, descending: false))
    }

    package func terms(in range: TermRange, descending: Bool) throws(RecordReadFailure)
        -> DistinctTermCursor
    {
        DistinctTermCursor(
            postings: PostingCursor(scan: try scan(range, descending: descending)),
            descending: descending)
    }

    /// The postings of one term whose positions are in a range.
    package func postings(
        of term: Bytes, in positions: Range<VersionPosition>, descending: Bool
    ) throws(RecordReadFailure) -> TermCursor {
        let range = RawRange(
            lower: KeyLayout.posting(term, positions.lowerBound),
            upper: KeyLayout.posting(term, positions.upperBound))
        return try TermCursor(
            scan(range, descending: descending), term: term, descending: descending)
    }

    private func scan(_ terms: TermRange, descending: Bool) throws(RecordReadFailure) -> PostingScan
    {
        try scan(
            RawRange(lower: KeyLayout.posting(terms.lower), upper: KeyLayout.posting(terms.upper)),
            descending: descending)
    }

    private func scan(_ postings: RawRange, descending: Bool) throws(RecordReadFailure)
        -> PostingScan
    {
        try read { _ throws(RecordStoreError) in
            try PostingScan(tables, layout, try packing(), postings, descending: descending)
        }
    }

    func read<Value>(
        _ body: (ShardView) throws(RecordStoreError) -> Value
    ) throws(RecordReadFailure) -> Value {
        let shard = try shard()
        return try reading { () throws(RecordStoreError) in try body(shard) }
    }
}

extension ShardView {
    /// As `RecordReader.postings(in:)`, with the rows that the batch has pending.
    func postings(in terms: TermRange, _ packing: DerivedIndexState.Packing?)
        throws(RecordStoreError) -> PostingCursor
    {
        let range = RawRange(
            lower: KeyLayout.posting(terms.lower), upper: KeyLayout.posting(terms.upper))
        return PostingCursor(
            scan: try PostingScan(tables, layout, packing, range, descending: false))
    }
}

/// Consecutive postings of one term share its storage.
package final class PostingCursor {
    let scan: PostingScan
    private var term: Bytes = []
    private var encodedTerm: Bytes = []

    init(scan: PostingScan) { self.scan = scan }

    package func next() throws(RecordReadFailure) -> DerivedPosting? {
        do { return try nextInStore() } catch { throw .store(error) }
    }

    /// Skips the remaining postings of the last term. The cursor must be ascending.
    package func skipTerm() { scan.seek(to: KeyLayout.posting(term + [0])) }

    func nextInStore() throws(RecordStoreError) -> DerivedPosting? {
        guard try scan.next() else { return nil }
        let (head, posting) = (scan.head, scan.head.bytes(from: 0))
        var end = encodedTerm.count
        let shared = encodedTerm.withUnsafeBytes { PostingBlock.commonPrefix($0, head) }
        if end == 0 || shared < end {
            encodedTerm.removeAll(keepingCapacity: true)
            encodedTerm.append(contentsOf: posting)
            end = 0
            let next = OrderedBytes.read(encodedTerm, at: &end)
            encodedTerm.removeLast(posting.count - end)
            guard let next else { throw PostingBlock.malformed }
            term = next
        }
        return DerivedPosting(
            term: term, position: try KeyLayout.position(in: posting.span, from: end))
    }
}
