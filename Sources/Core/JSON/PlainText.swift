/// Scans for the bytes that a JSON string must escape, eight at a time.
extension UnsafeBufferPointer<UInt8> {
    /// The offset of the next quote, backslash or control character, or else the end.
    ///
    /// - Parameter isASCII: also stops at a byte outside ASCII.
    @inline(__always)
    func endOfPlainText(from start: Int, isASCII: Bool = false) -> Int {
        var at: Int = start
        while at &+ 8 <= count {
            let word: UInt64 = UInt64(littleEndian: load(at: at))
            let found: UInt64 = isASCII ? word.escapedOrWideBytes : word.escapedBytes
            if found != 0 { return at &+ found.trailingZeroBitCount / 8 }
            at &+= 8
        }
        while at < count, !self[at].isEscaped, !isASCII || self[at] < 0x80 { at &+= 1 }
        return at
    }

    /// Copies at least eight bytes, and returns whether none of them needs an escape sequence.
    @inline(__always)
    func copyPlainText(to target: UnsafeMutableRawPointer) -> Bool {
        // The last word overlaps the one before it.
        let last: UInt64 = load(at: count &- 8)
        target.storeBytes(of: last, toByteOffset: count &- 8, as: UInt64.self)
        var (at, found): (Int, UInt64) = (0, last.escapedBytes)
        while at &+ 8 < count {
            let word: UInt64 = load(at: at)
            target.storeBytes(of: word, toByteOffset: at, as: UInt64.self)
            found |= word.escapedBytes
            at &+= 8
        }
        return found == 0
    }

    /// Compares two buffers of the same length.
    @inline(__always)
    func hasBytes(of other: UnsafeBufferPointer<UInt8>) -> Bool {
        var at: Int = 0
        while at &+ 8 <= count, load(at: at) == other.load(at: at) { at &+= 8 }
        while at < count, self[at] == other[at] { at &+= 1 }
        return at == count
    }

    /// Reads in the machine's byte order. The word must lie within the buffer.
    @inline(__always)
    func load(at offset: Int) -> UInt64 {
        assert(offset >= 0 && offset + 8 <= count)
        return UnsafeRawPointer(baseAddress.unsafelyUnwrapped).loadUnaligned(
            fromByteOffset: offset, as: UInt64.self)
    }
}

extension UInt8 {
    @inline(__always)
    fileprivate var isEscaped: Bool { self < 0x20 || self == 0x22 || self == 0x5C }
}

extension UInt64 {
    @inline(__always)
    fileprivate static var topBits: UInt64 { 0x8080_8080_8080_8080 }

    /// Zero if no byte needs an escape sequence. Otherwise its lowest set bit is in the lowest byte that does.
    @inline(__always)
    var escapedBytes: UInt64 {
        let ones: UInt64 = 0x0101_0101_0101_0101
        // A subtraction sets the top bit of a byte that is too small. Its borrow affects only higher bytes.
        let (quotes, backslashes) = (self ^ (ones &* 0x22), self ^ (ones &* 0x5C))
        return ((self &- ones &* 0x20) | (quotes &- ones) | (backslashes &- ones)) & ~self
            & .topBits
    }

    /// As `escapedBytes`, with the bytes outside ASCII.
    @inline(__always)
    var escapedOrWideBytes: UInt64 { escapedBytes | self & .topBits }
}
