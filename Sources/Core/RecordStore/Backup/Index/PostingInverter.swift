import Primitives

/// Turns entries in the order of their positions into a sorted run: each term once, with its positions.
///
/// The runs of later entries have only later positions. A merge of runs therefore compares terms, and not postings.
final class PostingInverter {
    /// A term with more positions gets several rows, because a merge holds a row of each run.
    private static let valueBytesTarget = 4 << 10
    private static let pieceBytesTarget = 64 << 10

    private let postings = PostingBuffer()
    private let position = PostingBuffer()

    func add(_ entry: RawEntry) throws(DecodingFailure) {
        position.count = 0
        position.append(entry.position)
        try entry.forEachTerm { term in
            postings.append(field: term)
            postings.append(field: position.bytes)
        }
    }

    /// Each row has a term, and positions with their lengths.
    ///
    /// - Parameter seed: as for `SortSlot.sort`.
    func run(seed: UInt64) throws -> [PackedRows] {
        let raw = postings.bytes
        var (slots, pieces) = ([SortSlot](), [PackedRows]())
        try SortSlot.append(rowsOf: raw, from: 0, to: &slots)
        slots.withUnsafeMutableBufferPointer { SortSlot.sort($0, in: raw, seed: seed) }
        let (rows, positions) = (PostingBuffer(), PostingBuffer())
        var term = PackedRows.Raw(start: nil, count: 0)
        func endRow() {
            guard positions.count > 0 else { return }
            rows.append(field: term)
            rows.append(field: positions.bytes)
            positions.count = 0
            if rows.count >= Self.pieceBytesTarget { pieces.append(rows.take()) }
        }
        for slot in slots {
            let row = slot.row(in: raw)
            var offset = 0
            let next = try PackedRows.field(in: row, at: &offset)
            if positions.count >= Self.valueBytesTarget || PackedRows.compare(term, next) != 0 {
                endRow()
                term = next
            }
            positions.append(PackedRows.Raw(rebasing: row[offset...]))
        }
        endRow()
        withExtendedLifetime(postings) {}
        return rows.count > 0 ? pieces + [rows.take()] : pieces
    }
}
