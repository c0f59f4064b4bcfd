import Foundation
import JSON

/// Decodes one `JSONValue`.
struct ValueDecoder: Decoder {
    let value: JSONValue
    let codingPath: [any CodingKey]
    var userInfo: [CodingUserInfoKey: Any] { [:] }

    func container<Key: CodingKey>(keyedBy type: Key.Type) throws -> KeyedDecodingContainer<Key> {
        guard let object = value.object else { throw mismatch([String: FHIRJSON].self) }
        return KeyedDecodingContainer(Members(object: object, codingPath: codingPath))
    }

    func unkeyedContainer() throws -> any UnkeyedDecodingContainer {
        guard let values = value.array else { throw mismatch([FHIRJSON].self) }
        return Elements(values: values, codingPath: codingPath)
    }

    func singleValueContainer() -> any SingleValueDecodingContainer { self }

    func lexeme(for type: Any.Type) throws -> String {
        guard case .number(let lexeme) = value else { throw mismatch(type) }
        return lexeme
    }

    private func text(for type: Any.Type) throws -> String {
        guard let text = value.string else { throw mismatch(type) }
        return text
    }

    private func mismatch(_ type: Any.Type) -> DecodingError {
        let context = DecodingError.Context(
            codingPath: codingPath, debugDescription: "expected \(type)")
        return value == .null ? .valueNotFound(type, context) : .typeMismatch(type, context)
    }
}

extension ValueDecoder: SingleValueDecodingContainer {
    func decodeNil() -> Bool { value == .null }

    func decode<Value: Decodable>(_ type: Value.Type) throws -> Value {
        let decoded: Any?
        switch type {
        case is String.Type: decoded = try text(for: type)
        case is Bool.Type:
            guard case .bool(let flag) = value else { throw mismatch(type) }
            decoded = flag
        case let integer as any FixedWidthInteger.Type:
            decoded = integer.init(try lexeme(for: type), radix: 10)
        case let real as any (BinaryFloatingPoint & LosslessStringConvertible).Type:
            let number = real.init(try lexeme(for: type))
            decoded = number?.isFinite == true ? number : nil
        case is Decimal.Type: decoded = FHIRDecimal(lexeme: try lexeme(for: type)).decimal
        case is Data.Type:
            decoded = Data(base64Encoded: try text(for: type).filter { !$0.isWhitespace })
        case is URL.Type: decoded = URL(string: try text(for: type))
        case is Date.Type:
            let written = try text(for: type)
            do { decoded = try Instant.date(written) } catch { throw corrupted(type) }
        default: return try Value(from: self)
        }
        guard let decoded = decoded as? Value else { throw corrupted(type) }
        return decoded
    }

    private func corrupted(_ type: Any.Type) -> DecodingError {
        .dataCorrupted(.init(codingPath: codingPath, debugDescription: "not a valid \(type)"))
    }
}

extension ValueDecoder {
    private struct Members<Key: CodingKey>: KeyedDecodingContainerProtocol {
        let object: JSONObject
        let codingPath: [any CodingKey]
        var allKeys: [Key] { object.members.compactMap { Key(stringValue: $0.name) } }

        private func member(_ key: any CodingKey) throws -> ValueDecoder {
            let step = PathKey(key.stringValue)
            guard let value = object[key.stringValue] else {
                throw DecodingError.keyNotFound(
                    key, .init(codingPath: codingPath, debugDescription: "a member is missing"))
            }
            return ValueDecoder(value: value, codingPath: codingPath + [step])
        }

        func contains(_ key: Key) -> Bool { object[key.stringValue] != nil }
        func decodeNil(forKey key: Key) throws -> Bool { try member(key).decodeNil() }
        func decode<Value: Decodable>(_ type: Value.Type, forKey key: Key) throws -> Value {
            try member(key).decode(type)
        }
        func nestedContainer<Nested: CodingKey>(keyedBy type: Nested.Type, forKey key: Key) throws
            -> KeyedDecodingContainer<Nested>
        { try member(key).container(keyedBy: type) }
        func nestedUnkeyedContainer(forKey key: Key) throws -> any UnkeyedDecodingContainer {
            try member(key).unkeyedContainer()
        }
        func superDecoder() throws -> any Decoder { try member(PathKey("super")) }
        func superDecoder(forKey key: Key) throws -> any Decoder { try member(key) }
    }

    private struct Elements: UnkeyedDecodingContainer {
        let values: [JSONValue]
        let codingPath: [any CodingKey]
        var currentIndex = 0
        var count: Int? { values.count }
        var isAtEnd: Bool { currentIndex >= values.count }

        /// Moves on only if `read` succeeds, so that a caller can try another type.
        private mutating func next<Value>(_ read: (ValueDecoder) throws -> Value) throws -> Value {
            let path = codingPath + [PathKey(intValue: currentIndex)]
            guard !isAtEnd else {
                throw DecodingError.valueNotFound(
                    Value.self, .init(codingPath: path, debugDescription: "the array has ended"))
            }
            let value = try read(ValueDecoder(value: values[currentIndex], codingPath: path))
            currentIndex += 1
            return value
        }

        mutating func decodeNil() throws -> Bool {
            guard isAtEnd || values[currentIndex] == .null else { return false }
            return try next { _ in true }
        }
        mutating func decode<Value: Decodable>(_ type: Value.Type) throws -> Value {
            try next { try $0.decode(type) }
        }
        mutating func nestedContainer<Nested: CodingKey>(keyedBy type: Nested.Type) throws
            -> KeyedDecodingContainer<Nested>
        { try next { try $0.container(keyedBy: type) } }
        mutating func nestedUnkeyedContainer() throws -> any UnkeyedDecodingContainer {
            try next { try $0.unkeyedContainer() }
        }
        mutating func superDecoder() throws -> any Decoder { try next { $0 } }
    }
}
