import Primitives

/// A digest of the logical content of a keyspace (every version of every key), independent of the
/// order in which rows are added: the sum of a 128-bit hash per row, so that a restore can be
/// compared with its source however rows were batched. It finds accidents, not forgery: archives
/// carry SHA-256 for that.
package struct LogicalDigest: Hashable, Sendable, CustomStringConvertible {
    package var high: UInt64
    package var low: UInt64
    package init(high: UInt64 = 0, low: UInt64 = 0) {
        self.high = high
        self.low = low
    }

    /// Adds one row, given as its canonical encoding (`VersionRow.encode`).
    package mutating func add(row: some Collection<UInt8>) {
        let done: Void? = row.withContiguousStorageIfAvailable { add($0) }
        if done == nil { Array(row).withUnsafeBufferPointer { add($0) } }
    }

    /// Adds the rows of a concatenation that is known to consist of whole rows.
    ///
    /// - Returns: their number.
    @discardableResult
    package mutating func add(rows: ArraySlice<UInt8>) -> UInt64 {
        rows.withUnsafeBufferPointer { buffer in
            var rest = buffer
            var count: UInt64 = 0
            func next() -> UnsafeBufferPointer<UInt8> {
                var (length, at) = (0, 0)
                while at < rest.count {
                    length |= Int(rest[at] & 0x7F) << (7 * at)
                    at += 1
                    if rest[at - 1] < 0x80 { break }
                }
                precondition(at + length <= rest.count, "a row of \(length) bytes in \(rest.count)")
                if at > 0 { count += 1 }
                defer { rest = UnsafeBufferPointer(rebasing: rest[(at + length)...]) }
                return UnsafeBufferPointer(rebasing: rest[..<(at + length)])
            }
            while !rest.isEmpty { add(next(), next(), next()) }
            return count
        }
    }

    /// The digest of the rows that were added since `earlier`.
    package func subtracting(_ earlier: LogicalDigest) -> LogicalDigest {
        LogicalDigest(high: high &- earlier.high, low: low &- earlier.low)
    }

    /// Adds the rows of another digest.
    package mutating func add(_ other: LogicalDigest) {
        high &+= other.high
        low &+= other.low
    }

    /// The hash of one row so far.
    private struct Lane {
        var a: UInt64 = 0xCBF2_9CE4_8422_2325
        var b: UInt64 = 0x9AE1_6A3B_2F90_404F

        @inline(__always) mutating func add(_ byte: UInt8) {
            a = (a ^ UInt64(byte)) &* 0x0000_0100_0000_01B3
            b = (b &+ UInt64(byte)) &* 0x9E37_79B9_7F4A_7C15
            b ^= b >> 29
        }
    }

    /// Each step of a row's hash waits for the previous one, so three rows take little longer than one.
    /// An empty buffer stands for no row.
    private mutating func add(
        _ x: UnsafeBufferPointer<UInt8>, _ y: UnsafeBufferPointer<UInt8>,
        _ z: UnsafeBufferPointer<UInt8>
    ) {
        var lanes = (Lane(), Lane(), Lane())
        let common = min(x.count, y.count, z.count)
        var at = 0
        while at < common {
            lanes.0.add(x[at])
            lanes.1.add(y[at])
            lanes.2.add(z[at])
            at += 1
        }
        add(x, from: common, lanes.0)
        if !y.isEmpty { add(y, from: common, lanes.1) }
        if !z.isEmpty { add(z, from: common, lanes.2) }
    }

    /// Concrete, because a generic loop over another module's bytes costs an allocation per byte.
    private mutating func add(
        _ row: UnsafeBufferPointer<UInt8>, from: Int = 0, _ lane: Lane = Lane()
    ) {
        var (lane, at) = (lane, from)
        while at < row.count {
            lane.add(row[at])
            at += 1
        }
        low &+= Self.mix(lane.a)
        high &+= Self.mix(lane.b ^ UInt64(truncatingIfNeeded: row.count))
    }

    private static func mix(_ value: UInt64) -> UInt64 {
        var z = (value ^ (value >> 30)) &* 0xBF58_476D_1CE4_E5B9
        z = (z ^ (z >> 27)) &* 0x94D0_49BB_1331_11EB
        return z ^ (z >> 31)
    }

    /// 32 lower-case hexadecimal digits.
    package var description: String {
        func hex(_ value: UInt64) -> String {
            let digits = String(value, radix: 16)
            return String(repeating: "0", count: 16 - digits.count) + digits
        }
        return hex(high) + hex(low)
    }

    /// 16 bytes, big-endian.
    package var bytes: Bytes {
        var writer = ByteWriter(reserving: 16)
        writer.writeBigEndian(high)
        writer.writeBigEndian(low)
        return writer.bytes
    }

    package init?(bytes: Bytes) {
        guard bytes.count == 16 else { return nil }
        high = bytes[0..<8].reduce(0) { $0 << 8 | UInt64($1) }
        low = bytes[8..<16].reduce(0) { $0 << 8 | UInt64($1) }
    }
}
