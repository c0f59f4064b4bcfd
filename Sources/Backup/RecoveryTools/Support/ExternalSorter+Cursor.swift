import Primitives
import RecordStore

extension ExternalSorter {
    /// Merges sorted runs. For one task at a time, which calls either `next` or `nextPiece`.
    final class Cursor: @unchecked Sendable {
        struct Piece: Sendable {
            var rows = PackedRows()
            var count = 0
            var lastKey: Bytes = []
            /// The first key of the next piece.
            var nextKey: Bytes?
            /// One of the keys is equal to the key after it.
            var hasRepeats = false
        }

        /// A run at its next row. It holds no references, so moving it in the heap costs no reference counting.
        private struct Head {
            let run: Int
            /// Owned.
            var block = PackedRows.Raw(start: nil, count: 0)
            var key = PackedRows.Raw(start: nil, count: 0)
            var start = 0
            var keyEnd = 0
            var end = 0

            /// An earlier run holds earlier additions.
            func precedes(_ other: Head) -> Bool {
                let order = compareBytes(key, other.key)
                return order < 0 || order == 0 && run < other.run
            }
        }

        /// The part of each run that has not been read.
        private var runs: [(file: ScratchFile?, rest: Range<Int>)]
        private let heap: UnsafeMutablePointer<Head>
        private var heads = 0
        private var buffered = ByteReader([])

        init(_ runs: [(ScratchFile?, Range<Int>)]) throws {
            self.runs = runs
            heap = .allocate(capacity: runs.count)
            for run in runs.indices {
                (heap + heads).initialize(to: Head(run: run))
                heads += 1
                if try !advance(&heap[heads - 1]) { heads -= 1 }
            }
            for index in (0..<heads / 2).reversed() { siftDown(index, among: heads) }
        }

        deinit {
            for index in 0..<heads { heap[index].block.deallocate() }
            heap.deallocate()
        }

        func next() throws -> Entry? {
            if buffered.remaining == 0 {
                guard let piece = try nextPiece(bytesTarget: 16 << 10) else { return nil }
                buffered = ByteReader(piece.rows.bytes)
            }
            let key = try buffered.readLengthPrefixed("key")
            return (key, try buffered.readLengthPrefixed("value"))
        }

        /// nil if no row is left, or none up to the key `last`.
        func nextPiece(bytesTarget: Int, through last: Bytes? = nil) throws -> Piece? {
            var (piece, key, live) = (Piece(), 0..<0, heads)
            defer { heads = live }
            if live > 0 { piece.rows.bytes.reserveCapacity(bytesTarget + 4_096) }
            while live > 0, piece.rows.bytes.count < bytesTarget {
                let head = heap[0]
                if let last, last.withUnsafeBytes({ compareBytes(head.key, $0) > 0 }) { break }
                let keyEnd = piece.rows.bytes.count + head.keyEnd - head.start
                key = keyEnd - head.key.count..<keyEnd
                piece.rows.append(encoded: .init(rebasing: head.block[head.start..<head.end]))
                piece.count += 1
                if try !advance(&heap[0]) {
                    heap[0].block.deallocate()
                    live -= 1
                    if live == 0 { break }
                    heap[0] = heap[live]
                }
                siftDown(0, among: live)
                let isRepeated = piece.rows.bytes.withUnsafeBytes {
                    compareBytes(PackedRows.Raw(rebasing: $0[key]), heap[0].key) == 0
                }
                if isRepeated { piece.hasRepeats = true }
            }
            piece.lastKey = Bytes(piece.rows.bytes[key])
            piece.nextKey = live > 0 ? Bytes(heap[0].key) : nil
            return piece.count > 0 ? piece : nil
        }

        /// False at the end of the run.
        private func advance(_ head: inout Head) throws -> Bool {
            if head.end == head.block.count {
                guard case (let file?, let rest) = runs[head.run], !rest.isEmpty else {
                    return false
                }
                var offset = rest.lowerBound
                let bytes = try file.block(at: &offset)
                runs[head.run].rest = offset..<rest.upperBound
                let block = UnsafeMutableRawBufferPointer.allocate(
                    byteCount: bytes.count, alignment: 1)
                bytes.withUnsafeBytes { block.copyMemory(from: $0) }
                head.block.deallocate()
                (head.block, head.end) = (PackedRows.Raw(block), 0)
            }
            head.start = head.end
            head.key = try PackedRows.field(in: head.block, at: &head.end)
            head.keyEnd = head.end
            _ = try PackedRows.field(in: head.block, at: &head.end)
            return true
        }

        private func siftDown(_ start: Int, among count: Int) {
            var index = start
            while case var child = 2 * index + 1, child < count {
                if child + 1 < count, heap[child + 1].precedes(heap[child]) { child += 1 }
                guard heap[child].precedes(heap[index]) else { return }
                swap(&heap[index], &heap[child])
                index = child
            }
        }
    }
}
