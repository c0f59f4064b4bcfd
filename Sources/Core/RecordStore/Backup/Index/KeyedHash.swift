import RecordModel

/// SipHash-1-3 (Aumasson and Bernstein, 2012). Without the key, nobody can choose inputs whose hashes are related.
package struct KeyedHash: Sendable {
    private struct State {
        var v0, v1, v2, v3: UInt64

        @inline(__always) mutating func round() {
            (v0, v2) = (v0 &+ v1, v2 &+ v3)
            (v1, v3) = ((v1 &<< 13 | v1 &>> 51) ^ v0, (v3 &<< 16 | v3 &>> 48) ^ v2)
            v0 = v0 &<< 32 | v0 &>> 32
            (v2, v0) = (v2 &+ v1, v0 &+ v3)
            (v1, v3) = ((v1 &<< 17 | v1 &>> 47) ^ v2, (v3 &<< 21 | v3 &>> 43) ^ v0)
            v2 = v2 &<< 32 | v2 &>> 32
        }

        @inline(__always) mutating func add(_ word: UInt64) {
            v3 ^= word
            round()
            v0 ^= word
        }

        @inline(__always) mutating func finish(_ word: UInt64) -> UInt64 {
            add(word)
            v2 ^= 0xFF
            round()
            round()
            round()
            return v0 ^ v1 ^ v2 ^ v3
        }
    }

    private let start: State

    package init(_ first: UInt64, _ second: UInt64) {
        start = State(
            v0: first ^ 0x736F_6D65_7073_6575, v1: second ^ 0x646F_7261_6E64_6F6D,
            v2: first ^ 0x6C79_6765_6E65_7261, v3: second ^ 0x7465_6462_7974_6573)
    }

    package func of(_ bytes: PackedRows.Raw) -> UInt64 {
        var (state, offset) = (start, 0)
        var word = UInt64(truncatingIfNeeded: bytes.count) &<< 56
        guard let base = bytes.baseAddress else { return state.finish(word) }
        while offset &+ 8 <= bytes.count {
            state.add(base.loadUnaligned(fromByteOffset: offset, as: UInt64.self).littleEndian)
            offset &+= 8
        }
        var shift: UInt64 = 0
        while offset < bytes.count {
            word |= UInt64(base.load(fromByteOffset: offset, as: UInt8.self)) &<< shift
            (offset, shift) = (offset &+ 1, shift &+ 8)
        }
        return state.finish(word)
    }

    /// Independent of the hashes of bytes, because no string of one whole word has the length 0xFF.
    package func of(_ position: VersionPosition) -> UInt64 {
        var state = start
        state.add(UInt64(bitPattern: position.revision.rawValue))
        return state.finish(UInt64(position.subRevision) | 0xFF &<< 56)
    }
}
