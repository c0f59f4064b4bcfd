import Primitives
import RecordModel

/// Merges a point's blocks with the postings of other entries into engine rows. For one task at a time.
///
/// It cuts the blocks afresh, so the same postings give the same rows whichever side they came from. With nothing to
/// drop or to add, it keeps the point's blocks, which the same writer has cut.
package final class PostingMerge {
    /// Postings with their lengths.
    private struct Queue {
        let buffer = PostingBuffer()
        var offset = 0
        var hasEnded = false

        var isEmpty: Bool { offset == buffer.count }

        mutating func clear() { (buffer.count, offset) = (0, 0) }
    }

    private let layout: KeyLayout
    private let dropped: PositionSet
    private let nextRun: () throws -> PackedRows?
    private var pack: IndexPack?
    private var packOffset = 0
    /// False once a posting may have to be dropped or added.
    private var keepsBlocks: Bool
    private var archived = Queue()
    private var inverted = Queue()
    private var writer = PostingBlock.Writer()
    private let term = PostingBuffer()
    private let rows = PostingBuffer()

    /// - Parameter dropped: the archived postings to leave out.
    /// - Parameter runs: gives the next rows of the merged runs of `ShardLoader.entryRows`; nil after the last.
    package init(
        _ loader: ShardLoader, dropping dropped: PositionSet,
        runs: @escaping () throws -> PackedRows?
    ) {
        layout = loader.layout
        (self.dropped, nextRun) = (dropped, runs)
        keepsBlocks = dropped.rangeCount == 0
    }

    /// Call it first, and whenever `next` has returned nil.
    ///
    /// - Parameter pack: has passed its audit, and follows the last one; nil if there are no more.
    package func take(_ pack: IndexPack?) {
        (self.pack, packOffset) = (pack, pack?.blocks.lowerBound ?? 0)
        archived.hasEnded = pack == nil
    }

    /// nil if it needs the next pack, or after the last rows.
    package func next(bytesTarget: Int) throws -> PackedRows? {
        while rows.count < bytesTarget {
            if inverted.isEmpty, !inverted.hasEnded {
                try readRuns()
            } else if archived.isEmpty, !archived.hasEnded {
                guard try readBlock() else { return nil }
            } else if archived.isEmpty, inverted.isEmpty {
                if let block = writer.finish() { add(block) }
                break
            } else {
                try merge()
            }
        }
        return rows.count > 0 ? rows.take() : nil
    }

    /// - Returns: false at the end of the pack.
    private func readBlock() throws -> Bool {
        guard let pack else { return false }
        archived.clear()
        let (buffer, dropped) = (archived.buffer, dropped)
        return try pack.bytes.withUnsafeBytes { raw in
            guard let body = try pack.nextBlock(in: raw, at: &packOffset) else { return false }
            guard !keepsBlocks else {
                try keep(body)
                return true
            }
            try PostingBlock.forEach(in: body) { posting, _, position in
                if !dropped.contains(position) { buffer.append(field: posting) }
            }
            return true
        }
    }

    private func keep(_ body: PackedRows.Raw) throws {
        let last = term
        var offset = 1
        last.count = 0
        while offset < body.count {
            let (shared, rest) = try PostingBlock.entry(in: body, at: &offset, after: last.count)
            last.replace(from: shared, with: rest)
        }
        add(PostingBlock(body: Bytes(body.bytes(from: 0)), last: Bytes(last.bytes.bytes(from: 0))))
    }

    private func readRuns() throws {
        inverted.clear()
        guard let piece = try nextRun() else { return inverted.hasEnded = true }
        keepsBlocks = false
        let (buffer, term) = (inverted.buffer, term)
        try piece.forEach { key, positions in
            term.set(escaping: key)
            var offset = 0
            while offset < positions.count {
                let position = try PackedRows.field(in: positions, at: &offset)
                buffer.append(varint: UInt64(term.count + position.count))
                buffer.append(term.bytes)
                buffer.append(position)
            }
        }
    }

    /// Until a queue runs out.
    private func merge() throws {
        let (left, right) = (archived.buffer.bytes, inverted.buffer.bytes)
        var (inLeft, inRight) = (archived.offset, inverted.offset)
        defer { (archived.offset, inverted.offset) = (inLeft, inRight) }
        if inverted.isEmpty {
            while inLeft < left.count { add(try PackedRows.field(in: left, at: &inLeft)) }
        } else if archived.isEmpty {
            while inRight < right.count { add(try PackedRows.field(in: right, at: &inRight)) }
        }
        while inLeft < left.count, inRight < right.count {
            var (afterLeft, afterRight) = (inLeft, inRight)
            let one = try PackedRows.field(in: left, at: &afterLeft)
            let other = try PackedRows.field(in: right, at: &afterRight)
            let order = PackedRows.compare(one, other)
            add(order < 0 ? one : other)
            if order <= 0 { inLeft = afterLeft }
            if order >= 0 { inRight = afterRight }
        }
    }

    private func add(_ posting: PackedRows.Raw) {
        if let block = writer.add(posting) { add(block) }
    }

    private func add(_ block: PostingBlock) {
        let row = layout.derived(block: block)
        add(row.key, row.value)
    }

    private func add(_ key: Bytes, _ value: Bytes) {
        key.withUnsafeBytes { rows.append(field: $0) }
        value.withUnsafeBytes { rows.append(field: $0) }
    }
}
