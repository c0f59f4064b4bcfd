import Primitives

/// An array of unsigned integers of one width in a release's file.
struct Column: Sendable, RandomAccessCollection {
    /// The file never changes, and at least eight of its bytes follow every column.
    nonisolated(unsafe) let base: UnsafeRawPointer
    let endIndex: Int
    let width: Int
    let mask: UInt64
    /// If this is not 0, the column holds indexes into so many 64-bit values that precede it.
    let paletteCount: Int

    var startIndex: Int { 0 }

    /// Reads a value of up to 64 bits.
    @inline(__always) func wide(_ index: Int) -> UInt64 {
        precondition(index >= 0 && index < endIndex, "index outside a column")
        let stored: UInt64 = load(at: index &* width) & mask
        if paletteCount == 0 { return stored }
        let entry: Int = Swift.min(Int(truncatingIfNeeded: stored), paletteCount &- 1)
        return load(at: (entry &- paletteCount) &* 8)
    }

    @inline(__always) subscript(index: Int) -> Int { Int(truncatingIfNeeded: wide(index)) }

    @inline(__always) private func load(at offset: Int) -> UInt64 {
        UInt64(littleEndian: base.loadUnaligned(fromByteOffset: offset, as: UInt64.self))
    }

    /// The range from the value at `index` to the next value.
    @inline(__always) func span(_ index: Int) -> Range<Int> { self[index]..<self[index + 1] }
}

/// Lists of integers, stored end to end.
struct Lists: Sendable {
    let starts: Column
    let values: Column

    var count: Int { starts.count - 1 }

    subscript(index: Int) -> [Int] { starts.span(index).map { values[$0] } }
}

/// Byte strings, stored end to end.
struct Texts: Sendable {
    let lists: Lists

    var count: Int { lists.count }

    @inline(__always) func bytes(_ index: Int) -> UnsafeRawBufferPointer {
        let span: Range<Int> = lists.starts.span(index)
        return UnsafeRawBufferPointer(start: lists.values.base + span.lowerBound, count: span.count)
    }

    subscript(index: Int) -> String { String(decoding: bytes(index), as: UTF8.self) }

    /// Finds a text, if the texts are sorted.
    func index(of text: String) -> Int? {
        let index: Int = (0..<count).partition { !bytes($0).lexicographicallyPrecedes(text.utf8) }
        return index < count && bytes(index).elementsEqual(text.utf8) ? index : nil
    }
}

extension Range<Int> {
    /// Returns the first index that passes, or the upper bound. All later ones must pass too.
    @inline(__always) func partition(where passes: (Int) -> Bool) -> Int {
        var (low, high): (Int, Int) = (lowerBound, upperBound)
        while low < high {
            let middle: Int = (low + high) / 2
            if passes(middle) { high = middle } else { low = middle + 1 }
        }
        return low
    }

    /// Returns the indexes that have this key, if the keys ascend.
    @inline(__always) func run(of wanted: UInt64, key: (Int) -> UInt64) -> Range<Int> {
        let first: Int = partition { key($0) >= wanted }
        return first..<(first..<upperBound).partition { key($0) > wanted }
    }
}

/// Takes a file's columns in order, and checks everything that an accessor relies on.
struct ColumnReader {
    /// A column's header has its count, its width and the size of its palette, in 32 bits each.
    static let headerBytes: Int = 12
    static let paletteCountMax: Int = 1 << 16

    private let file: UnsafeRawBufferPointer
    private var offset: Int = Release.magic.count + 4
    private var ordinal: Int = 0

    init(file: UnsafeRawBufferPointer) throws(ReleaseError) {
        self.file = file
        guard file.count >= offset + 8, file.starts(with: Release.magic) else {
            throw ReleaseError("the file is not a terminology release")
        }
        let version: Int = number(at: Release.magic.count)
        guard version == Release.formatVersion else {
            throw ReleaseError(
                "the terminology release has format version \(version), and this program reads "
                    + "version \(Release.formatVersion); import its sources again")
        }
        let checksum: UInt32 = CRC32C.checksum(UnsafeRawBufferPointer(rebasing: file.dropLast(4)))
        guard checksum == number(at: file.count - 4) else {
            throw ReleaseError("the terminology release is damaged: its checksum does not match")
        }
    }

    var isAtEnd: Bool { offset == file.count - 8 }

    func require(_ condition: Bool, _ fault: String) throws(ReleaseError) {
        if !condition {
            throw ReleaseError("the terminology release is damaged at column \(ordinal): \(fault)")
        }
    }

    mutating func column(count expected: Int? = nil, below limit: Int? = nil) throws(ReleaseError)
        -> Column
    {
        ordinal += 1
        try require(offset + Self.headerBytes <= file.count - 8, "the file ends early")
        let count: Int = number(at: offset)
        let width: Int = number(at: offset + 4)
        let paletteCount: Int = number(at: offset + 8)
        try require((1...(paletteCount == 0 ? 8 : 2)).contains(width), "the width is invalid")
        try require(count == expected ?? count, "the length is wrong")
        let start: Int = offset + Self.headerBytes + paletteCount * 8
        offset = start + count * width
        try require(offset <= file.count - 8, "the file ends early")
        let column = Column(
            base: file.baseAddress! + start, endIndex: count, width: width,
            mask: UInt64.max >> UInt64(64 - 8 * width), paletteCount: paletteCount)
        if let limit, count > 0 {
            var greatest: UInt64 = 0
            for index in 0..<count { greatest = max(greatest, column.wide(index)) }
            try require(greatest < limit, "a value is out of range")
        }
        return column
    }

    /// Reads where each of `count` runs starts, and where the last one ends.
    mutating func starts(count: Int? = nil) throws(ReleaseError) -> Column {
        let starts: Column = try column(count: count.map { $0 + 1 })
        var previous: Int = 0
        var ascends: Bool = !starts.isEmpty
        for index in 0..<starts.count {
            let start: Int = starts[index]
            if start < previous { ascends = false }
            previous = start
        }
        try require(ascends, "the offsets do not ascend")
        return starts
    }

    mutating func lists(count: Int? = nil, below limit: Int? = nil) throws(ReleaseError) -> Lists {
        let starts: Column = try starts(count: count)
        return Lists(starts: starts, values: try column(count: starts.last, below: limit))
    }

    mutating func texts(count: Int? = nil) throws(ReleaseError) -> Texts {
        let lists: Lists = try lists(count: count)
        try require(lists.values.width == 1 && lists.values.paletteCount == 0, "it is not text")
        return Texts(lists: lists)
    }

    private func number(at offset: Int) -> Int {
        Int(UInt32(littleEndian: file.loadUnaligned(fromByteOffset: offset, as: UInt32.self)))
    }
}
