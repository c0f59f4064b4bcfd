import Primitives

/// Finds the place of a row's key in an array that rows are only added to: open addressing with linear
/// probing (Knuth, *The Art of Computer Programming* 3, §6.4, algorithm L). Holds no keys itself, so that
/// growing moves words only.
///
/// Invariants:
/// 1. `slots.count` is zero or a power of two, and at most half of the slots are taken.
/// 2. Between the slot that a hash names and the slot where its place stands none is free.
struct RowPlaces {
    /// The hash in the upper half, one more than the place in the lower; zero is free.
    private var slots: [UInt64] = []
    private var taken = 0
    private let hasher = RowHasher()

    func hash(_ key: Bytes) -> UInt32 { hasher.hash(key) }

    /// - Parameter isWanted: whether the key stands there; asked only where the hash does.
    func place(_ hash: UInt32, where isWanted: (Int) -> Bool) -> Int? {
        guard taken > 0 else { return nil }
        let mask = slots.count - 1
        var position = Int(hash) & mask
        while true {
            let slot = slots[position]
            if slot == 0 { return nil }
            if slot >> 32 == UInt64(hash) {
                let place = Int(slot & 0xFFFF_FFFF) - 1
                if isWanted(place) { return place }
            }
            position = (position + 1) & mask
        }
    }

    /// - Parameter place: of a key that has none yet.
    mutating func add(_ place: Int, _ hash: UInt32) {
        reserveCapacity(taken + 1)
        precondition(place < Int(UInt32.max), "row \(place) of one batch")
        insert(UInt64(hash) << 32 | UInt64(place + 1))
        taken += 1
    }

    private mutating func insert(_ slot: UInt64) {
        let mask = slots.count - 1
        var position = Int(slot >> 32) & mask
        while slots[position] != 0 { position = (position + 1) & mask }
        slots[position] = slot
    }

    mutating func reserveCapacity(_ count: Int) {
        if 2 * count > slots.count { grow(for: count) }
    }

    private mutating func grow(for count: Int) {
        let before = slots
        var size = max(32, 4 * before.count)
        while size < 2 * count { size *= 2 }
        // `Array(repeating:count:)` would look up its type's metadata at each call.
        slots = []
        slots.append(contentsOf: repeatElement(0, count: size))
        for slot in before where slot != 0 { insert(slot) }
    }
}

/// Polynomial hashing modulo the prime 2⁶¹ − 1 (Carter and Wegman, *Universal Classes of Hash Functions*,
/// 1979). Clients choose keys: as none of them knows the multiplier, none can choose many that meet.
private struct RowHasher {
    private static let prime: UInt64 = 1 << 61 - 1
    /// Another one in each process, as the seeds of `Hasher` are.
    private static let multiplier: UInt64 = {
        var hasher = Hasher()
        hasher.combine(prime)
        return UInt64(bitPattern: Int64(hasher.finalize())) % (prime - 2) + 2
    }()

    private let multiplier = Self.multiplier

    func hash(_ key: Bytes) -> UInt32 {
        key.withUnsafeBytes { raw in
            var sum = UInt64(raw.count)
            var offset = 0
            // Seven bytes a step: each must be below the prime.
            while offset + 8 <= raw.count {
                let word = raw.loadUnaligned(fromByteOffset: offset, as: UInt64.self)
                sum = step(sum, UInt64(littleEndian: word) & 0xFF_FFFF_FFFF_FFFF)
                offset += 7
            }
            var rest: UInt64 = 0
            while offset < raw.count {
                rest = rest << 8 | UInt64(raw[offset])
                offset += 1
            }
            sum = step(step(sum, rest), 0)
            return UInt32(truncatingIfNeeded: sum)
        }
    }

    /// `sum * multiplier + word` modulo the prime, or a little above it.
    private func step(_ sum: UInt64, _ word: UInt64) -> UInt64 {
        let (high, low) = sum.multipliedFullWidth(by: multiplier)
        let folded = (low & Self.prime) + (high << 3 | low >> 61) + word
        return (folded & Self.prime) + folded >> 61
    }
}
