import Primitives

/// A value in a call between members (docs/formats/peer-protocol.md, "Partition calls").
protocol WireValue: Sendable {
    func write(to wire: inout ByteWriter)
    init(from wire: inout ByteReader) throws
}

extension WireValue {
    var wireBytes: Bytes {
        var wire = ByteWriter()
        write(to: &wire)
        return wire.bytes
    }

    init(wireBytes: Bytes) throws {
        var wire = ByteReader(wireBytes)
        try self.init(from: &wire)
        try wire.expectEnd()
    }
}

extension WireValue where Self: RawRepresentable, RawValue == Int {
    func write(to wire: inout ByteWriter) { rawValue.write(to: &wire) }

    init(from wire: inout ByteReader) throws {
        guard let value = Self(rawValue: try Int(from: &wire)) else { throw wire.invalid }
        self = value
    }
}

extension ByteWriter {
    mutating func put(_ values: any WireValue...) { for value in values { value.write(to: &self) } }
}

extension ByteReader {
    mutating func take<Value: WireValue>() throws -> Value { try Value(from: &self) }

    /// For an optional destination, where `take` could also be inferred to read the wrapped type.
    mutating func takeOptional<Value: WireValue>() throws -> Value? {
        try Optional<Value>(from: &self)
    }

    var invalid: DecodingFailure { .invalid(field: "value", offset: offset) }
}

extension Int: WireValue {
    func write(to wire: inout ByteWriter) { wire.writeVarint(UInt64(truncatingIfNeeded: self)) }
    init(from wire: inout ByteReader) throws {
        self.init(truncatingIfNeeded: try wire.readVarint("number"))
    }
}

extension UInt8: WireValue {
    func write(to wire: inout ByteWriter) { wire.write(self) }
    init(from wire: inout ByteReader) throws { self = try wire.read(UInt8.self, "byte") }
}

extension Bool: WireValue {
    func write(to wire: inout ByteWriter) { wire.write(self) }
    init(from wire: inout ByteReader) throws { self = try wire.readBool("flag") }
}

extension String: WireValue {
    func write(to wire: inout ByteWriter) { wire.writeLengthPrefixed(utf8) }
    init(from wire: inout ByteReader) throws {
        self.init(decoding: try wire.readLengthPrefixed("text"), as: UTF8.self)
    }
}

extension Optional: WireValue where Wrapped: WireValue {
    func write(to wire: inout ByteWriter) {
        wire.write(self != nil)
        self?.write(to: &wire)
    }

    init(from wire: inout ByteReader) throws {
        self = try wire.readBool("isPresent") ? .some(Wrapped(from: &wire)) : .none
    }
}

extension Array: WireValue where Element: WireValue {
    func write(to wire: inout ByteWriter) {
        if Element.self == UInt8.self, let bytes = self as? Bytes {
            return wire.writeLengthPrefixed(bytes)
        }
        count.write(to: &wire)
        for element in self { element.write(to: &wire) }
    }

    init(from wire: inout ByteReader) throws {
        if Element.self == UInt8.self,
            let bytes = Bytes(try wire.readLengthPrefixed("bytes")) as? Self
        {
            self = bytes
        } else {
            self = try (0..<wire.readCount("count")).map { _ in try Element(from: &wire) }
        }
    }
}

extension Dictionary: WireValue where Key: WireValue & Comparable, Value: WireValue {
    func write(to wire: inout ByteWriter) {
        count.write(to: &wire)
        if count == 1, let (key, value) = first {
            key.write(to: &wire)
            return value.write(to: &wire)
        }
        for (key, value) in sorted(by: { $0.key < $1.key }) { wire.put(key, value) }
    }

    init(from wire: inout ByteReader) throws {
        self.init()
        for _ in 0..<(try wire.readCount("count")) {
            let key = try Key(from: &wire)
            updateValue(try Value(from: &wire), forKey: key)
        }
    }
}
