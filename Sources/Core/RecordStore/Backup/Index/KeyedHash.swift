import RecordModel

/// Swift's `Hasher`, which is SipHash, after a secret key. Without the key, nobody can choose inputs whose hashes are related.
/// Its values differ between processes.
package struct KeyedHash: Sendable {
    private let ofBytes: Hasher
    private let ofPositions: Hasher
    private let ofNumbers: Hasher

    package init(_ first: UInt64, _ second: UInt64) {
        func start(_ domain: UInt64) -> Hasher {
            var hasher = Hasher()
            for word in [first, second, domain] { hasher.combine(word) }
            return hasher
        }
        (ofBytes, ofPositions, ofNumbers) = (start(0), start(1), start(2))
    }

    package func of(_ bytes: PackedRows.Raw) -> UInt64 {
        var hasher = ofBytes
        hasher.combine(bytes: bytes)
        return UInt64(truncatingIfNeeded: hasher.finalize())
    }

    /// Independent of the hashes of bytes.
    package func of(_ position: VersionPosition) -> UInt64 {
        var hasher = ofPositions
        hasher.combine(position.revision.rawValue)
        hasher.combine(position.subRevision)
        return UInt64(truncatingIfNeeded: hasher.finalize())
    }

    /// Independent of the other hashes, and of those of another kind.
    fileprivate func of(_ number: UInt64, kind: Int) -> UInt64 {
        var hasher = ofNumbers
        hasher.combine(kind)
        hasher.combine(number)
        return UInt64(truncatingIfNeeded: hasher.finalize())
    }
}

/// Gives a position the product of the hashes of its three parts. Many positions share each part, so its hash is kept.
struct PositionFactors: ~Copyable {
    private static var bits: Int { 12 }
    private static var slots: Int { 1 << bits }

    private let hash: KeyedHash
    private let known: UnsafeMutablePointer<(number: UInt64, hash: UInt64)>

    init(_ hash: KeyedHash) {
        self.hash = hash
        known = .allocate(capacity: 3 * Self.slots)
        // No part has this value.
        known.initialize(repeating: (.max, 0), count: 3 * Self.slots)
    }

    deinit { known.deallocate() }

    @inline(__always) func product(of position: VersionPosition) -> UInt64 {
        let revision = UInt64(bitPattern: position.revision.rawValue)
        let (high, low) = (revision >> UInt64(Self.bits), revision & UInt64(Self.slots - 1))
        return factor(high, kind: 0) &* factor(low, kind: 1)
            &* factor(UInt64(position.subRevision), kind: 2)
    }

    @inline(__always) private func factor(_ number: UInt64, kind: Int) -> UInt64 {
        let slot = known + (kind &* Self.slots &+ Int(number & UInt64(Self.slots - 1)))
        if slot.pointee.number != number { slot.pointee = (number, hash.of(number, kind: kind)) }
        return slot.pointee.hash
    }
}

/// Keeps the hashes of recent terms, because most terms occur in many entries.
struct TermHashes: ~Copyable {
    private static var bits: Int { 13 }

    private let hash: KeyedHash
    private let known: UnsafeMutablePointer<(term: PackedRows.Raw, mark: UInt64, hash: UInt64)>

    init(_ hash: KeyedHash) {
        let empty = PackedRows.Raw(start: nil, count: 0)
        self.hash = hash
        known = .allocate(capacity: 1 << Self.bits)
        known.initialize(repeating: (empty, 0, hash.of(empty)), count: 1 << Self.bits)
    }

    deinit { known.deallocate() }

    /// - Parameter term: must stay valid until the last call.
    @inline(__always) func of(_ term: PackedRows.Raw) -> UInt64 {
        // The mark only chooses a slot. Terms with the same mark cost time, and keep their own hashes.
        var mark = UInt64(term.count)
        if term.count >= 8 {
            mark &+= term.loadUnaligned(as: UInt64.self) &* 31
            mark &+= term.loadUnaligned(fromByteOffset: term.count &- 8, as: UInt64.self)
        } else {
            for byte in term { mark = mark &<< 8 | UInt64(byte) }
        }
        let slot = known + Int((mark &* 0x9E37_79B9_7F4A_7C15) >> UInt64(64 - Self.bits))
        if slot.pointee.mark == mark, PackedRows.compare(slot.pointee.term, term) == 0 {
            return slot.pointee.hash
        }
        slot.pointee = (term, mark, hash.of(term))
        return slot.pointee.hash
    }
}
