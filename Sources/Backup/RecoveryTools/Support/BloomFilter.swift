/// A set in 16 MiB. With 10 million members, about 1 in 200 of the other values seems to be one.
struct BloomFilter {
    private static let bits = 1 << 27
    private static let hashes = 4

    private var words: [UInt64] = []

    var isEmpty: Bool { words.isEmpty }

    mutating func insert(_ value: some Hashable) {
        if isEmpty { words = Array(repeating: 0, count: Self.bits / 64) }
        for bit in Self.positions(value) { words[bit / 64] |= 1 << (bit % 64) }
    }

    func mayContain(_ value: some Hashable) -> Bool {
        !isEmpty && Self.positions(value).allSatisfy { words[$0 / 64] & (1 << ($0 % 64)) != 0 }
    }

    private static func positions(_ value: some Hashable) -> [Int] {
        let hash: Int = value.hashValue
        let step: Int = (hash >> 32) | 1
        return (0..<hashes).map { (hash &+ $0 &* step) & (bits - 1) }
    }
}
