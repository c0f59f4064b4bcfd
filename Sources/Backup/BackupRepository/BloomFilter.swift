/// A set in at most 16 MiB. With 10 million members, about 1 in 200 of the other values seems to be one.
package struct BloomFilter: Sendable {
    private static let bits = 1 << 27
    private static let hashes = 4
    /// Most sets stay below this, and never need the array of bits.
    private static let fewMax = 4_096

    /// The hashes of the first members.
    private var few: Set<Int> = []
    private var words: [UInt64] = []

    package init() {}

    package var isEmpty: Bool { few.isEmpty }

    package mutating func insert(_ value: some Hashable) {
        guard few.count == Self.fewMax else {
            few.insert(value.hashValue)
            return
        }
        if words.isEmpty { words = Array(repeating: 0, count: Self.bits / 64) }
        for bit in Self.positions(value.hashValue) { words[bit / 64] |= 1 << (bit % 64) }
    }

    package func mayContain(_ value: some Hashable) -> Bool {
        let hash: Int = value.hashValue
        return few.contains(hash)
            || !words.isEmpty
                && Self.positions(hash).allSatisfy { words[$0 / 64] & (1 << ($0 % 64)) != 0 }
    }

    private static func positions(_ hash: Int) -> [Int] {
        let step: Int = (hash >> 32) | 1
        return (0..<hashes).map { (hash &+ $0 &* step) & (bits - 1) }
    }
}
