import Primitives
import RecordStore

extension ExternalSorter {
    /// Merges sorted runs. For one task at a time, which calls either `next` or `nextPiece`.
    package final class Cursor: @unchecked Sendable {
        package struct Piece: Sendable {
            package var rows = PackedRows()
            package var count = 0
            package var lastKey: Bytes = []
            /// The first key of the next piece.
            package var nextKey: Bytes?
            /// One of the keys is equal to the key after it.
            package var hasRepeats = false
        }

        /// A run at its next row. It holds no references, so reading it costs no reference counting.
        private struct Head {
            let run: Int
            /// Owned.
            var block = PackedRows.Raw(start: nil, count: 0)
            var key = PackedRows.Raw(start: nil, count: 0)
            var start = 0
            var keyEnd = 0
            var end = 0
            var hasEnded = false
        }

        /// The part of each run that has not been read.
        private var runs: [(file: ScratchFile?, rest: Range<Int>)]
        /// One for each run.
        private let heads: UnsafeMutablePointer<Head>
        /// A tree of losers, which needs half the comparisons of a heap. Node 0 has the run with the next row. Node `n` has
        /// the run that lost the match between its children `2n` and `2n + 1`, and run `r` is the leaf `count + r`.
        private let tree: UnsafeMutablePointer<Int>
        private let count: Int
        private var buffered = ByteReader([])

        package init(_ sorted: [(ScratchFile?, Range<Int>)]) throws {
            // The tree needs a leaf.
            let all: [(ScratchFile?, Range<Int>)] = sorted.isEmpty ? [(nil, 0..<0)] : sorted
            runs = all
            count = all.count
            heads = .allocate(capacity: all.count)
            tree = .allocate(capacity: all.count)
            tree.initialize(repeating: 0, count: count)
            for run in 0..<count { (heads + run).initialize(to: Head(run: run)) }
            for run in 0..<count { try advance(&heads[run]) }
            let winner = play(at: 1)
            tree[0] = winner
        }

        deinit {
            for run in 0..<count { heads[run].block.deallocate() }
            heads.deallocate()
            tree.deallocate()
        }

        package func next() throws -> Entry? {
            if buffered.remaining == 0 {
                guard let piece = try nextPiece(bytesTarget: 16 << 10) else { return nil }
                buffered = ByteReader(piece.rows.bytes)
            }
            let key = try buffered.readLengthPrefixed("key")
            return (key, try buffered.readLengthPrefixed("value"))
        }

        /// nil if no row is left, or none up to the key `last`.
        package func nextPiece(bytesTarget: Int, through last: Bytes? = nil) throws -> Piece? {
            var (piece, key, head) = (Piece(), 0..<0, heads[tree[0]])
            if !head.hasEnded { piece.rows.bytes.reserveCapacity(bytesTarget + 4_096) }
            while !head.hasEnded, piece.rows.bytes.count < bytesTarget {
                if let last, last.withUnsafeBytes({ compareBytes(head.key, $0) > 0 }) { break }
                let keyEnd = piece.rows.bytes.count + head.keyEnd - head.start
                key = keyEnd - head.key.count..<keyEnd
                piece.rows.append(encoded: .init(rebasing: head.block[head.start..<head.end]))
                piece.count += 1
                try advance(&heads[head.run])
                replay(head.run)
                head = heads[tree[0]]
                if head.hasEnded { break }
                let isRepeated = piece.rows.bytes.withUnsafeBytes {
                    compareBytes(PackedRows.Raw(rebasing: $0[key]), head.key) == 0
                }
                if isRepeated { piece.hasRepeats = true }
            }
            piece.lastKey = Bytes(piece.rows.bytes[key])
            piece.nextKey = head.hasEnded ? nil : Bytes(head.key)
            return piece.count > 0 ? piece : nil
        }

        private func advance(_ head: inout Head) throws {
            if head.end == head.block.count {
                guard case (let file?, let rest) = runs[head.run], !rest.isEmpty else {
                    head.block.deallocate()
                    head = Head(run: head.run, hasEnded: true)
                    return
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
        }

        /// An earlier run holds earlier additions.
        private func precedes(_ run: Int, _ other: Int) -> Bool {
            if heads[run].hasEnded || heads[other].hasEnded { return !heads[run].hasEnded }
            let order = compareBytes(heads[run].key, heads[other].key)
            return order < 0 || order == 0 && run < other
        }

        /// Fills a subtree, and returns its winner.
        private func play(at node: Int) -> Int {
            guard node < count else { return node - count }
            var (winner, loser) = (play(at: 2 * node), play(at: 2 * node + 1))
            if precedes(loser, winner) { swap(&winner, &loser) }
            tree[node] = loser
            return winner
        }

        /// After the winning run has advanced.
        private func replay(_ run: Int) {
            var (winner, node) = (run, (count + run) / 2)
            while node > 0 {
                if precedes(tree[node], winner) { swap(&tree[node], &winner) }
                node /= 2
            }
            tree[0] = winner
        }
    }
}
