import Primitives
import RecordModel
import StorageEngine

/// The postings of one tier within a range, in one direction.
protocol PostingRun: AnyObject {
    /// Empty before the first seek and after the last posting. Valid until the run moves.
    var head: PostingBlock.Raw { get }
    /// The head is a row that removes the same posting from the older tiers.
    var cancels: Bool { get }
    /// To the first posting at or beyond the target.
    func seek(to target: Bytes) throws(RecordStoreError)
    /// Only while there is a head.
    func advance() throws(RecordStoreError)
}

/// One epoch's rows, each of which is a posting.
final class LooseRun: PostingRun {
    private let iterator: any EngineIterator
    private let prefix: Bytes
    private let descending: Bool
    private let mayCancel: Bool
    private let posting = PostingBuffer()
    var head: PostingBlock.Raw { posting.bytes }
    private(set) var cancels = false

    /// - Parameter postings: not empty.
    init(
        _ tables: TableView, epoch: UInt64, _ layout: KeyLayout, _ postings: RawRange,
        descending: Bool
    )
        throws(RecordStoreError)
    {
        let prefix = layout.loosePrefix(epoch: epoch)
        (self.prefix, self.descending, mayCancel) = (prefix, descending, epoch > 0)
        iterator = try tables.iterator(
            lower: prefix + postings.lower, upper: prefix + postings.upper)
    }

    func seek(to target: Bytes) throws(RecordStoreError) {
        let row = prefix + target
        if descending { iterator.seekBackwards(to: row) } else { iterator.seek(to: row) }
        try settle()
    }

    func advance() throws(RecordStoreError) {
        if descending { iterator.previous() } else { iterator.next() }
        try settle()
    }

    private func settle() throws(RecordStoreError) {
        posting.count = 0
        guard iterator.isValid else {
            return try storage { () throws(StorageError) in try iterator.checkStatus() }
        }
        let start = prefix.count
        iterator.withKey { (row: Span<UInt8>) in
            row.withUnsafeBytes { posting.append(PostingBlock.Raw(rebasing: $0[start...])) }
        }
        guard mayCancel else { return }
        cancels = iterator.withValue { (value: Span<UInt8>) in
            value.count == 1 && value[0] == LoosePosting.cancelling[0]
        }
    }
}

/// The values of loose rows.
enum LoosePosting {
    static let live: Bytes = StoredIndexEntry.value
    static let cancelling: Bytes = [0]
}

/// The postings in blocks.
final class PackedRun: PostingRun {
    private let iterator: any EngineIterator
    private let prefix: Bytes
    private let postings: RawRange
    private let descending: Bool
    private let posting = PostingBuffer()
    var head: PostingBlock.Raw { posting.bytes }
    var cancels: Bool { false }

    /// The body and the last posting of the block that the iterator is at; both are empty if there is none.
    private var body: Bytes = []
    private var last: Bytes = []
    /// Ascending: no posting of the block is beyond the range.
    private var endsInRange = false
    /// Ascending: where the posting after the head starts.
    private var offset = 0
    /// Descending: the block's postings before the head, one after the other, and where each starts.
    private var earlier: Bytes = []
    private var starts: [Int] = []

    init(_ tables: TableView, _ layout: KeyLayout, _ postings: RawRange, descending: Bool)
        throws(RecordStoreError)
    {
        let blocks = layout.derivedRange(.block)
        (prefix, self.postings, self.descending) = (blocks.lower, postings, descending)
        // The key of the last block that is needed may lie anywhere above the range.
        iterator = try tables.iterator(lower: blocks.lower + postings.lower, upper: blocks.upper)
    }

    func seek(to target: Bytes) throws(RecordStoreError) {
        if descending {
            return try seekBackwards(to: postings.upper.precedes(target) ? postings.upper : target)
        }
        let target = target.precedes(postings.lower) ? postings.lower : target
        let isInBlock = !head.isEmpty && head.compared(to: target) < 0 && !last.precedes(target)
        if !isInBlock {
            iterator.seek(to: prefix + target)
            guard try load() else { return }
        }
        try find(target)
        endOutsideRange()
    }

    func advance() throws(RecordStoreError) {
        if descending { return try stepBackwards() }
        if offset == body.count {
            iterator.next()
            guard try load() else { return }
        }
        var offset = offset
        try withBody { [posting] body throws(RecordStoreError) in
            let (shared, rest) = try PostingBlock.entry(in: body, at: &offset, after: posting.count)
            posting.replace(from: shared, with: rest)
        }
        self.offset = offset
        if !endsInRange { endOutsideRange() }
    }

    /// Moves to the block's first posting that is not below the target, without building those before it.
    private func find(_ target: Bytes) throws(RecordStoreError) {
        var offset = 1
        posting.count = 0
        try withBody { body throws(RecordStoreError) in
            // The posting before is below the target, and has its first `matched` bytes.
            var (matched, length) = (0, 0)
            while true {
                let (shared, rest) = try PostingBlock.entry(in: body, at: &offset, after: length)
                length = shared &+ rest.count
                if shared > matched { continue }
                if shared == matched {
                    var count = 0
                    while count < rest.count, matched < target.count, rest[count] == target[matched]
                    {
                        (count, matched) = (count &+ 1, matched &+ 1)
                    }
                    if matched < target.count, count == rest.count || rest[count] < target[matched]
                    {
                        continue
                    }
                }
                target[..<shared].withUnsafeBytes { posting.append($0) }
                return posting.append(rest)
            }
        }
        self.offset = offset
    }

    private func seekBackwards(to target: Bytes) throws(RecordStoreError) {
        let isInBlock = !head.isEmpty && head.compared(to: target) > 0 && !starts.isEmpty
        if !isInBlock {
            iterator.seek(to: prefix + target)
            if !iterator.isValid {
                try storage { () throws(StorageError) in try iterator.checkStatus() }
                iterator.seekBackwards(to: prefix + target)
            }
            guard try load() else { return }
            try expand()
        }
        // The upper bound itself is outside the range.
        let keepsEqual = target != postings.upper
        while let start = starts.last {
            let posting = earlier[start...]
            if posting.lexicographicallyPrecedes(target) || keepsEqual && posting == target[...] {
                return try stepBackwards()
            }
            earlier.removeLast(earlier.count - starts.removeLast())
        }
        // The target lies before this block. After an engine seek it is beyond the one before.
        guard isInBlock else { return try stepBackwards() }
        try seekBackwards(to: target)
    }

    private func stepBackwards() throws(RecordStoreError) {
        if starts.isEmpty {
            iterator.previous()
            guard try load() else { return }
            try expand()
        }
        let start = starts.removeLast()
        earlier[start...].withUnsafeBytes { posting.replace(from: 0, with: $0) }
        earlier.removeLast(earlier.count - start)
        endOutsideRange()
    }

    private func expand() throws(RecordStoreError) {
        var (all, starts, posting) = (Bytes(), [Int](), Bytes())
        all.reserveCapacity(6 * body.count)
        starts.reserveCapacity(body.count / 3)
        try withBody { body throws(RecordStoreError) in
            var offset = 1
            while offset < body.count {
                let (shared, rest) = try PostingBlock.entry(
                    in: body, at: &offset, after: posting.count)
                posting.removeLast(posting.count - shared)
                posting.append(contentsOf: rest.bytes(from: 0))
                starts.append(all.count)
                all.append(contentsOf: posting)
            }
        }
        (earlier, self.starts) = (all, starts)
    }

    /// - Returns: false if the iterator has ended.
    private func load() throws(RecordStoreError) -> Bool {
        posting.count = 0
        (offset, starts) = (1, [])
        guard iterator.isValid else {
            (body, last) = ([], [])
            try storage { () throws(StorageError) in try iterator.checkStatus() }
            return false
        }
        var (row, value) = (iterator.key, iterator.value)
        do {
            _ = try ByteReader(sealed: value, under: row)
        } catch {
            throw .corruptRow(table: "derived", error)
        }
        value.removeLast(4)
        row.removeFirst(prefix.count)
        (body, last, endsInRange) = (value, row, row.precedes(postings.upper))
        try withBody { body throws(RecordStoreError) in try PostingBlock.checkVersion(of: body) }
        return true
    }

    private func endOutsideRange() {
        let isOutside: Bool =
            descending
            ? head.compared(to: postings.lower) < 0 : head.compared(to: postings.upper) >= 0
        if isOutside { posting.count = 0 }
    }

    @inline(__always)
    private func withBody(_ work: (PostingBlock.Raw) throws(RecordStoreError) -> Void)
        throws(RecordStoreError)
    {
        let body = body
        try body.withUnsafeBufferPointer { buffer throws(RecordStoreError) in
            try work(PostingBlock.Raw(buffer))
        }
    }
}

extension UnsafeRawBufferPointer {
    /// As `PackedRows.compare`.
    @inline(__always) func compared(to other: Bytes) -> Int {
        other.withUnsafeBytes { PackedRows.compare(self, $0) }
    }
}
