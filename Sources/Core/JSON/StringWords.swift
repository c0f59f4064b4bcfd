/// The two words of a `String`. A text of up to 15 ASCII bytes is stored in them, followed by zeros and a tag with its length.
///
/// Most names and values in JSON are such texts, and the standard library takes several times as long to make, compare or
/// copy one. The layout is not part of its API, so `isLayoutKnown` checks it, and all callers have a general path.
@usableFromInline
struct StringWords {
    @usableFromInline let low: UInt64
    @usableFromInline let high: UInt64

    @inlinable @inline(__always)
    init(_ text: String) { (low, high) = unsafeBitCast(text, to: (UInt64, UInt64).self) }

    /// The optimiser makes this a constant.
    @inlinable @inline(__always)
    static var isLayoutKnown: Bool {
        let sample = StringWords("abcdefghij")
        return 1.littleEndian == 1 && sample.low == 0x6867_6665_6463_6261
            && sample.high == 0xEA00_0000_0000_6A69
    }

    @inlinable @inline(__always)
    var isShortASCII: Bool { Self.isLayoutKnown && high >> 60 == 0xE }

    /// Only for short ASCII.
    @inline(__always)
    var count: Int { Int(truncatingIfNeeded: high >> 56 & 0xF) }

    /// The layout must be known.
    ///
    /// - Parameter count: of the ASCII bytes at the start of the words, at most 15.
    @inline(__always)
    static func string(low: UInt64, high: UInt64, count: Int) -> String {
        let tag: UInt64 = UInt64(truncatingIfNeeded: 0xE0 | count) << 56
        let mask: UInt64 = (1 &<< UInt64(truncatingIfNeeded: count &* 8)) &- 1
        let words: (UInt64, UInt64) = count < 8 ? (low & mask, tag) : (low, high & mask | tag)
        return unsafeBitCast(words, to: String.self)
    }
}
