import Primitives

/// A key that has come into being, or has gone.
struct KeyChange: Hashable, Sendable {
    /// In table `current`.
    var row: Bytes
    /// Of the entry that did it.
    var index: LogIndex
    /// 1 or -1.
    var difference: Int
}

/// The newest changes of which keys there are, so that what is known of one moment can be said of another.
/// A value that is copied at once; the change after a copy costs those of one chunk.
///
/// Changes are numbered as they come, from 0 on.
///
/// Invariants:
/// 1. Chunks in `full` have `chunkCount` changes each, `last` has fewer.
/// 2. Indices do not fall from one change to the next.
/// 3. All changes by entries after `floor` are here.
struct RecentKeyChanges: Sendable {
    private static let chunkCount = 256
    /// Memory of a change beside the bytes of its key.
    private static let overheadBytes = 72

    private let bytesMax: Int
    private var full: [[KeyChange]] = []
    private var last: [KeyChange] = []
    private var bytes = 0
    private(set) var floor: LogIndex
    /// The number of the oldest change that is here.
    private(set) var start = 0

    /// - Parameter index: the entry that the shard stands at.
    init(after index: LogIndex, bytesMax: Int) {
        floor = index
        self.bytesMax = bytesMax
    }

    /// The number that the next change gets.
    var end: Int { start + full.count * Self.chunkCount + last.count }

    /// - Parameter number: in `start..<end`.
    subscript(number: Int) -> KeyChange {
        let (chunk, offset) = (number - start).quotientAndRemainder(dividingBy: Self.chunkCount)
        return chunk < full.count ? full[chunk][offset] : last[offset]
    }

    mutating func append(_ change: KeyChange) {
        last.append(change)
        bytes += Self.bytes(of: change)
        if last.count == Self.chunkCount {
            full.append(last)
            last = []
        }
        while bytes > bytesMax { dropOldest() }
    }

    private mutating func dropOldest() {
        let oldest: [KeyChange]
        if full.isEmpty {
            oldest = last
            last = []
        } else {
            oldest = full.removeFirst()
        }
        for change in oldest {
            bytes -= Self.bytes(of: change)
            floor = change.index
        }
        start += oldest.count
    }

    private static func bytes(of change: KeyChange) -> Int { overheadBytes + change.row.count }

    /// The number of the first change that a view of the shard at this entry does not see. nil: it may have
    /// been forgotten.
    func first(after index: LogIndex) -> Int? {
        guard index >= floor else { return nil }
        return binarySearch(from: start, to: end) { self[$0].index > index }
    }
}
