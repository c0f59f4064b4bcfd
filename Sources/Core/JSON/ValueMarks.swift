extension UnsafeRawBufferPointer {
    /// The bytes `,`, `[`, `{` and `<`, of which a text in JSON or XML has about one for each value.
    package var valueMarkCount: Int {
        let ones: UInt64 = 0x0101_0101_0101_0101
        /// The high bit of each byte that equals `byte` (Hacker's Delight, section 6-1).
        func equal(_ word: UInt64, _ byte: UInt8) -> UInt64 {
            let (rest, low) = (word ^ (ones &* UInt64(byte)), ones &* 0x7F)
            return ~(((rest & low) &+ low) | rest | low)
        }
        /// Each pair of marks differs in one bit.
        func marks(_ word: UInt64) -> Int {
            let found =
                equal(word | ones &* 0x20, UInt8(ascii: "{"))
                | equal(word | ones &* 0x10, UInt8(ascii: "<"))
            return Int(truncatingIfNeeded: ((found >> 7) &* ones) >> 56)
        }
        var (total, offset) = (0, 0)
        while offset + 8 <= count {
            total += marks(loadUnaligned(fromByteOffset: offset, as: UInt64.self))
            offset += 8
        }
        for last in offset..<count { total += marks(UInt64(self[last])) }
        return total
    }
}
