/// Appends fixed-width little-endian integers, LEB128 variable-length integers and length-prefixed
/// bytes. The formats in `docs/formats/` are written with it.
@usableFromInline package struct ByteWriter: Sendable {
    @usableFromInline var written: Bytes

    @inlinable
    package init(reserving capacity: Int = 0) {
        written = []
        written.reserveCapacity(capacity)
    }

    @inlinable
    package var bytes: Bytes { written }

    @inlinable
    package var count: Int { written.count }

    @inlinable
    package mutating func write<T: FixedWidthInteger>(_ value: T) {
        if T.bitWidth == 8 {
            written.append(UInt8(truncatingIfNeeded: value))
        } else {
            withUnsafeBytes(of: value.littleEndian) { written.append(contentsOf: $0) }
        }
    }

    /// Big-endian, for keys whose byte order must be their numeric order.
    @inlinable
    package mutating func writeBigEndian<T: FixedWidthInteger>(_ value: T) {
        withUnsafeBytes(of: value.bigEndian) { written.append(contentsOf: $0) }
    }

    /// Unsigned LEB128: 1 byte below 128, at most 10 bytes.
    @inlinable
    package mutating func writeVarint(_ value: UInt64) {
        var rest = value
        while rest >= 0x80 {
            written.append(UInt8(truncatingIfNeeded: rest) | 0x80)
            rest >>= 7
        }
        written.append(UInt8(rest))
    }

    @inlinable
    package mutating func writeRaw(_ raw: some Collection<UInt8>) {
        written.append(contentsOf: raw)
    }

    /// A varint count, then the bytes.
    @inlinable
    package mutating func writeLengthPrefixed(_ raw: some Collection<UInt8>) {
        writeVarint(UInt64(raw.count))
        written.append(contentsOf: raw)
    }

    @inlinable
    package mutating func write(_ value: Bool) {
        written.append(value ? 1 : 0)
    }

    /// Overwrites four bytes written earlier, for lengths and checksums known only afterwards.
    @inlinable
    package mutating func overwrite(_ value: UInt32, at offset: Int) {
        precondition(offset + 4 <= count, "overwrite at \(offset) of \(count) bytes")
        withUnsafeBytes(of: value.littleEndian) { raw in
            for i in 0..<4 { written[offset + i] = raw[i] }
        }
    }
}
