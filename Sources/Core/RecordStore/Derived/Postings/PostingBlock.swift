import Primitives
import RecordModel

/// Consecutive postings in one value (docs/formats/derived-index.md, "Blocks").
///
/// A posting is a term in the order-preserving encoding, followed by a position. A block stores each as the length of the
/// prefix that it shares with the one before, and the rest.
package struct PostingBlock: Sendable {
    package typealias Raw = PackedRows.Raw

    /// A lookup scans half a block on average.
    package static let bytesTarget = 1_024
    static let formatVersion: UInt8 = 1

    /// The version and the postings. It does not depend on the group.
    package let body: Bytes
    /// The last posting, which is the block's key.
    package let last: Bytes

    /// Cuts ascending postings into blocks.
    package struct Writer: Sendable {
        private let bytesTarget: Int
        private var body: Bytes = []
        private var last: Bytes = []

        package init(bytesTarget: Int = PostingBlock.bytesTarget) { self.bytesTarget = bytesTarget }

        /// Whether `add` may be called with it. Postings from damaged blocks can be out of order.
        func accepts(_ posting: Raw) -> Bool {
            last.withUnsafeBytes { PackedRows.compare($0, posting) <= 0 }
        }

        /// - Parameter posting: above all earlier ones. One that equals the last is ignored.
        /// - Returns: the block that it has filled.
        package mutating func add(_ posting: Raw) -> PostingBlock? {
            var shared = last.withUnsafeBytes { PostingBlock.commonPrefix($0, posting) }
            if shared == posting.count, shared == last.count { return nil }
            precondition(
                shared < posting.count && (shared == last.count || last[shared] < posting[shared]),
                "postings are out of order")
            last.removeLast(last.count - shared)
            last.append(contentsOf: posting.bytes(from: shared))
            if body.isEmpty {
                body.reserveCapacity(bytesTarget + 128)
                body.append(PostingBlock.formatVersion)
                shared = 0
            }
            append(shared)
            append(posting.count - shared)
            body.append(contentsOf: posting.bytes(from: shared))
            return body.count >= bytesTarget ? finish() : nil
        }

        package mutating func add(_ posting: Bytes) -> PostingBlock? {
            posting.withUnsafeBytes { add($0) }
        }

        /// The postings since the last block; nil if there are none. More may be added afterwards.
        package mutating func finish() -> PostingBlock? {
            guard !body.isEmpty else { return nil }
            defer { body = [] }
            return PostingBlock(body: body, last: last)
        }

        private mutating func append(_ number: Int) {
            var rest = number
            while rest >= 0x80 {
                body.append(UInt8(truncatingIfNeeded: rest) | 0x80)
                rest >>= 7
            }
            body.append(UInt8(truncatingIfNeeded: rest))
        }
    }

    /// Checks a body from any source, and visits its postings. It allocates nothing for each.
    ///
    /// - Parameter visit: receives the posting, which is valid only during the call; the length of its encoded term; and
    ///   its position.
    package static func forEach(
        in body: Raw,
        _ visit: (_ posting: Raw, _ termBytes: Int, _ position: VersionPosition) throws -> Void
    ) throws {
        try scan(body) { posting, termBytes, position, _ in try visit(posting, termBytes, position)
        }
    }

    /// Of a posting within its block.
    typealias Place = (isFirst: Bool, isLast: Bool, startsTerm: Bool)

    /// As `forEach`.
    @inline(__always)
    static func scan(_ body: Raw, _ visit: (Raw, Int, VersionPosition, Place) throws -> Void) throws
    {
        try checkVersion(of: body)
        // No posting is longer than all the rests together.
        let buffer = UnsafeMutableRawBufferPointer.allocate(byteCount: body.count + 8, alignment: 8)
        defer { buffer.deallocate() }
        var (offset, length, termBytes) = (1, 0, 0)
        while offset < body.count {
            let (shared, rest) = try entry(in: body, at: &offset, after: length)
            guard shared == length || buffer[shared] < rest[0] else { throw malformed }
            let start = offset &- rest.count
            if rest.count <= 8, start &+ 8 <= body.count {
                // Most rests are a few bytes of a position, and one word costs less than a call.
                let word = body.loadUnaligned(fromByteOffset: start, as: UInt64.self)
                buffer.storeBytes(of: word, toByteOffset: shared, as: UInt64.self)
            } else {
                UnsafeMutableRawBufferPointer(rebasing: buffer[shared...]).copyMemory(from: rest)
            }
            let place: Place = (
                length == 0, offset == body.count, length == 0 || shared < termBytes
            )
            length = shared + rest.count
            let posting = Raw(start: buffer.baseAddress, count: length)
            if place.startsTerm { termBytes = try Self.termBytes(of: posting) }
            let typed = posting.bytes(from: 0)
            let position = try KeyLayout.position(in: typed.span, from: termBytes)
            try visit(posting, termBytes, position, place)
        }
    }

    /// The length of a posting's encoded term, with its terminator.
    package static func termBytes(of posting: Raw) throws(RecordStoreError) -> Int {
        var end = 0
        while end + 1 < posting.count {
            guard posting[end] == OrderedBytes.escape else {
                end += 1
                continue
            }
            if posting[end + 1] == OrderedBytes.terminator { return end + 2 }
            guard posting[end + 1] == OrderedBytes.escapedZero else { break }
            end += 2
        }
        throw malformed
    }

    static var malformed: RecordStoreError { .corruptRow(table: "derived", nil) }

    /// A block has at least one posting.
    static func checkVersion(of body: Raw) throws(RecordStoreError) {
        guard body.count > 1, body[0] == formatVersion else { throw malformed }
    }

    /// Reads one posting's fields, and moves `offset` past them.
    ///
    /// - Parameter length: of the posting before.
    @inline(__always)
    static func entry(in body: Raw, at offset: inout Int, after length: Int)
        throws(RecordStoreError) -> (shared: Int, rest: Raw)
    {
        let shared = try number(in: body, at: &offset)
        let count = try number(in: body, at: &offset)
        guard shared <= length, count > 0, count <= body.count &- offset else { throw malformed }
        let rest = Raw(start: body.baseAddress?.advanced(by: offset), count: count)
        offset &+= count
        return (shared, rest)
    }

    @inline(__always)
    private static func number(in body: Raw, at offset: inout Int) throws(RecordStoreError) -> Int {
        if offset < body.count, body[offset] < 0x80 {
            offset &+= 1
            return Int(body[offset &- 1])
        }
        guard let number = try? PackedRows.varint(in: body, at: &offset), number <= UInt32.max
        else { throw malformed }
        return Int(number)
    }

    static func commonPrefix(_ one: Raw, _ other: Raw) -> Int {
        let common = min(one.count, other.count)
        var offset = 0
        while offset &+ 8 <= common {
            let difference: UInt64 =
                one.loadUnaligned(fromByteOffset: offset, as: UInt64.self)
                ^ other.loadUnaligned(fromByteOffset: offset, as: UInt64.self)
            if difference != 0 { return offset &+ difference.littleEndian.trailingZeroBitCount / 8 }
            offset &+= 8
        }
        while offset < common, one[offset] == other[offset] { offset &+= 1 }
        return offset
    }
}

extension UnsafeRawBufferPointer {
    /// In the form that arrays copy fastest.
    @inline(__always)
    func bytes(from start: Int) -> UnsafeBufferPointer<UInt8> {
        UnsafeRawBufferPointer(rebasing: self[start...]).assumingMemoryBound(to: UInt8.self)
    }
}

extension KeyLayout {
    func derived(block: PostingBlock) -> (key: Bytes, value: Bytes) {
        let row = derived(.block, key: block.last)
        var value = ByteWriter(reserving: block.body.count + 4)
        value.writeRaw(block.body)
        return (row, value.seal(under: row))
    }

    /// Checks a block's row completely, and visits its postings as `PostingBlock.forEach` does.
    static func forEachPosting(
        inBlock row: Bytes, _ value: Bytes,
        _ visit: (PostingBlock.Raw, Int, VersionPosition) -> Void = { _, _, _ in }
    ) throws(RecordStoreError) {
        var isLastKey = false
        do {
            _ = try ByteReader(sealed: value, under: row)
            try row.withUnsafeBytes { row in
                let last = PostingBlock.Raw(rebasing: row.dropFirst(derivedPrefixBytes))
                try value.dropLast(4).withUnsafeBytes { body in
                    try PostingBlock.forEach(in: body) { posting, termBytes, position in
                        isLastKey =
                            posting.count == last.count && posting.last == last.last
                            && PostingBlock.commonPrefix(posting, last) == last.count
                        visit(posting, termBytes, position)
                    }
                }
            }
        } catch {
            throw .corruptRow(table: "derived", error as? DecodingFailure)
        }
        guard isLastKey else { throw PostingBlock.malformed }
    }
}
