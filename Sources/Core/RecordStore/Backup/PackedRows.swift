import Primitives

/// Keys and values in one buffer, each after its length as a varint. Bulk work passes rows around in this form, so that
/// it allocates nothing per row.
package struct PackedRows: Sendable {
    package typealias Raw = UnsafeRawBufferPointer

    package var bytes: Bytes

    package init(_ bytes: Bytes = []) { self.bytes = bytes }

    package mutating func append(_ key: Bytes, _ value: Bytes) {
        key.withUnsafeBytes { append(field: $0) }
        value.withUnsafeBytes { append(field: $0) }
    }

    /// A key, or the value of the key before it.
    package mutating func append(field: Raw) {
        var length = field.count
        while length >= 0x80 {
            bytes.append(UInt8(truncatingIfNeeded: length) | 0x80)
            length >>= 7
        }
        bytes.append(UInt8(truncatingIfNeeded: length))
        append(encoded: field)
    }

    /// Whole rows of another buffer.
    package mutating func append(encoded rows: Raw) {
        bytes.append(contentsOf: rows.assumingMemoryBound(to: UInt8.self))
    }

    /// The pointers are valid only during the call.
    package func forEach(_ body: (_ key: Raw, _ value: Raw) throws -> Void) throws {
        try bytes.withUnsafeBytes { raw in
            var offset = 0
            while offset < raw.count {
                let key = try Self.field(in: raw, at: &offset)
                try body(key, try Self.field(in: raw, at: &offset))
            }
        }
    }

    /// Reads a length and that many bytes, and moves `offset` past them.
    package static func field(in raw: Raw, at offset: inout Int) throws(DecodingFailure) -> Raw {
        let length = try varint(in: raw, at: &offset)
        guard length <= UInt64(raw.count - offset) else {
            throw .truncated(field: "row", offset: offset)
        }
        defer { offset += Int(length) }
        return Raw(start: raw.baseAddress?.advanced(by: offset), count: Int(length))
    }

    static func varint(in raw: Raw, at offset: inout Int) throws(DecodingFailure) -> UInt64 {
        var (value, shift): (UInt64, UInt64) = (0, 0)
        while offset < raw.count, shift < 64 {
            let byte = raw[offset]
            offset += 1
            value |= UInt64(byte & 0x7F) &<< shift
            if byte < 0x80 { return value }
            shift += 7
        }
        throw .truncated(field: "length", offset: offset)
    }
}
