import Primitives
import RecordModel

/// A view's live postings as full blocks, whichever tiers hold them.
package struct PostingExport: Sendable {
    private let reader: RecordReader
    private var writer = PostingBlock.Writer()
    /// nil after the last block.
    private var rest: Bytes? = []
    private let parked = ParkedScan<Bytes, PostingScan>()

    package init(_ reader: RecordReader) { self.reader = reader }

    /// The next blocks, of about this size together; nil after the last.
    package mutating func next(bytesTarget: Int) throws(RecordStoreError) -> [PostingBlock]? {
        guard let from = rest else { return nil }
        let scan: PostingScan
        if let open = parked.take(at: from) {
            scan = open
        } else {
            scan = try PostingScan(
                reader.tables, reader.layout, try reader.packing(),
                RawRange(lower: from, upper: KeyLayout.allPostings.upper), descending: false)
        }
        var (blocks, bytes) = ([PostingBlock](), 0)
        while try scan.next() {
            let posting = scan.head
            guard writer.accepts(posting) else { throw PostingBlock.malformed }
            guard let block = writer.add(posting) else { continue }
            blocks.append(block)
            bytes += block.body.count
            guard bytes >= bytesTarget else { continue }
            let next = block.last + [0]
            rest = next
            parked.park(scan, at: next)
            return blocks
        }
        rest = nil
        if let block = writer.finish() { blocks.append(block) }
        return blocks.isEmpty ? nil : blocks
    }
}
