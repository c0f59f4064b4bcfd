extension Collection<UInt8> {
    /// Drops UTF-8's byte order mark, as a parser may (RFC 8259 §8.1). It is for JSON from outside, which is parsed as
    /// bytes. Stored JSON has no mark, so `JSONParser` itself refuses one.
    @inlinable package var withoutByteOrderMark: SubSequence {
        dropFirst(starts(with: [0xEF, 0xBB, 0xBF]) ? 3 : 0)
    }
}
