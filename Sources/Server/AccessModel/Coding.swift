import Primitives

extension String {
    /// Several times as fast as `utf8`, which decodes an index for each byte.
    @inline(__always)
    func withUTF8Bytes<Value>(_ body: (UnsafeBufferPointer<UInt8>) -> Value) -> Value {
        var text: String = self
        return text.withUTF8(body)
    }
}

extension ByteWriter {
    package mutating func writeString(_ text: String) { writeString(text, bytesMax: .max) }

    /// A longer text is cut.
    mutating func writeString(_ text: String, bytesMax: Int) {
        writeVarint(UInt64(min(text.utf8.count, bytesMax)))
        writeText(text, bytesMax: bytesMax)
    }

    /// Without a length.
    mutating func writeText(_ text: String, bytesMax: Int = .max) {
        text.withUTF8Bytes {
            writeRaw(UnsafeBufferPointer(start: $0.baseAddress, count: min($0.count, bytesMax)))
        }
    }

    package mutating func writeList<Element>(
        _ elements: [Element], _ write: (inout ByteWriter, Element) -> Void
    ) {
        writeVarint(UInt64(elements.count))
        for element in elements { write(&self, element) }
    }

    mutating func writeNamed<Value>(
        _ values: [String: Value], _ write: (inout ByteWriter, Value) -> Void
    ) {
        writeList(values.sorted { $0.key < $1.key }) { writer, entry in
            writer.writeString(entry.key)
            write(&writer, entry.value)
        }
    }
}

extension ByteReader {
    package mutating func readString(_ field: StaticStringName) throws(DecodingFailure) -> String {
        let start = offset
        let bytes: ArraySlice<UInt8> = try readLengthPrefixed(field)
        // The validating initializer is not specialized.
        if bytes.allSatisfy({ $0 < 0x80 }) { return String(decoding: bytes, as: UTF8.self) }
        guard let text = String(validating: bytes, as: UTF8.self) else {
            throw .invalid(field: field, offset: start)
        }
        return text
    }

    mutating func readStrings(_ field: StaticStringName) throws(DecodingFailure) -> [String] {
        var texts: [String] = []
        for _ in 0..<(try readCount(field)) { texts.append(try readString(field)) }
        return texts
    }
}
