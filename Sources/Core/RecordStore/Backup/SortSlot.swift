/// The offsets of a row in a buffer of `PackedRows`.
package struct SortSlot {
    private static let digitBytes = 7
    /// The depth at which equal keys are ordered by their offsets.
    private static let byOffset = -1

    /// Seven bytes of the key, then how many of them the key has.
    private var digit: UInt64
    private let start, keyStart, keyEnd, end: UInt32

    package static func append(
        rowsOf raw: PackedRows.Raw, from first: Int, to slots: inout [SortSlot]
    )
        throws
    {
        var offset = first
        while offset < raw.count {
            let start = offset
            let keyBytes = try PackedRows.field(in: raw, at: &offset).count
            let keyEnd = offset
            _ = try PackedRows.field(in: raw, at: &offset)
            slots.append(
                SortSlot(
                    digit: 0, start: UInt32(start), keyStart: UInt32(keyEnd - keyBytes),
                    keyEnd: UInt32(keyEnd), end: UInt32(offset)))
        }
    }

    package func row(in raw: PackedRows.Raw) -> PackedRows.Raw {
        PackedRows.Raw(start: raw.baseAddress?.advanced(by: Int(start)), count: Int(end - start))
    }

    private mutating func loadDigit(at depth: Int, in raw: UnsafeRawPointer) {
        guard depth != Self.byOffset else { return digit = UInt64(start) }
        let first = Int(keyStart) + depth
        var left = Int(keyEnd) - first
        if left >= Self.digitBytes {
            // The eighth byte exists, since the value's length follows the key.
            let word = raw.loadUnaligned(fromByteOffset: first, as: UInt64.self)
            return digit = word.bigEndian & ~0xFF | UInt64(Self.digitBytes)
        }
        digit = UInt64(left)
        while left > 0 {
            left -= 1
            let byte = raw.load(fromByteOffset: first + left, as: UInt8.self)
            digit |= UInt64(byte) &<< UInt64(56 - 8 * left)
        }
    }

    /// A multikey quicksort. Index keys share long prefixes, which it reads once instead of in every comparison.
    /// Rows with equal keys keep their order.
    ///
    /// - Parameter seed: random, so that no order of the input takes quadratic time.
    package static func sort(
        _ buffer: UnsafeMutableBufferPointer<SortSlot>, in rows: PackedRows.Raw, seed: UInt64
    ) {
        guard let slots = buffer.baseAddress, let raw = rows.baseAddress, !buffer.isEmpty else {
            return
        }
        var work = [(lower: 0, upper: buffer.count, depth: 0, isLoaded: false)]
        var random = seed
        while let (lower, upper, depth, isLoaded) = work.popLast() {
            var index = lower
            while !isLoaded, index < upper {
                slots[index].loadDigit(at: depth, in: raw)
                index += 1
            }
            random = random &* 6_364_136_223_846_793_005 &+ 1
            let pivot = slots[lower + Int(((random >> 32) * UInt64(upper - lower)) >> 32)].digit
            let equal = partition(slots, lower, upper, below: pivot)
            let greater = partition(slots, equal, upper, below: pivot + 1)
            if upper - greater > 1 { work.append((greater, upper, depth, true)) }
            if equal - lower > 1 { work.append((lower, equal, depth, true)) }
            if greater - equal > 1 {
                let hasEnded = pivot & 0xFF < UInt64(digitBytes)
                work.append((equal, greater, hasEnded ? byOffset : depth + digitBytes, false))
            }
        }
    }

    /// Swaps every slot, because a branch on the comparison would be mispredicted half of the time.
    ///
    /// - Returns: the index of the first slot that is not below the limit.
    private static func partition(
        _ slots: UnsafeMutablePointer<SortSlot>, _ lower: Int, _ upper: Int, below limit: UInt64
    ) -> Int {
        var (boundary, index) = (lower, lower)
        while index < upper {
            let slot = slots[index]
            slots[index] = slots[boundary]
            slots[boundary] = slot
            boundary &+= slot.digit < limit ? 1 : 0
            index &+= 1
        }
        return boundary
    }
}
