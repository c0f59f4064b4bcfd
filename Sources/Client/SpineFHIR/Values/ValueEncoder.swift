import Foundation
import JSON

/// Encodes one value as a `JSONValue`. The encoders of its members and elements form a tree.
final class ValueEncoder: Encoder {
    let codingPath: [any CodingKey]
    var userInfo: [CodingUserInfoKey: Any] { [:] }
    /// What was stored whole. Members or elements that are encoded later are added to it.
    private var stored: JSONValue = .object(JSONObject())
    private var members: [(name: String, encoder: ValueEncoder)] = []
    private var elements: [ValueEncoder] = []

    private init(codingPath: [any CodingKey]) { self.codingPath = codingPath }

    static func encode(_ value: some Encodable) throws -> JSONValue {
        let root = ValueEncoder(codingPath: [])
        try root.encode(value)
        return root.result
    }

    private var result: JSONValue {
        switch stored {
        case .object(var object):
            for (name, encoder) in members { object[name] = encoder.result }
            return .object(object)
        case .array(let values): return .array(values + elements.map(\.result))
        default: return stored
        }
    }

    func store(_ value: JSONValue) {
        // A type may add its own members before or after it encodes a `FHIRJSON` in its place.
        stored = value
    }

    private func member(_ key: any CodingKey) -> ValueEncoder {
        if let known = members.first(where: { sameScalars($0.name, key.stringValue) }) {
            return known.encoder
        }
        let encoder = ValueEncoder(codingPath: codingPath + [PathKey(key.stringValue)])
        members.append((key.stringValue, encoder))
        return encoder
    }

    private func nextElement() -> ValueEncoder {
        let encoder = ValueEncoder(codingPath: codingPath + [PathKey(intValue: elements.count)])
        elements.append(encoder)
        return encoder
    }

    func container<Key: CodingKey>(keyedBy type: Key.Type) -> KeyedEncodingContainer<Key> {
        if stored.object == nil { stored = .object(JSONObject()) }
        return KeyedEncodingContainer(Members(owner: self))
    }

    func unkeyedContainer() -> any UnkeyedEncodingContainer {
        if stored.array == nil { stored = .array([]) }
        return Elements(owner: self)
    }

    func singleValueContainer() -> any SingleValueEncodingContainer { self }
}

extension ValueEncoder: SingleValueEncodingContainer {
    func encodeNil() { stored = .null }

    func encode<Value: Encodable>(_ value: Value) throws {
        func require(_ condition: Bool, _ reason: String) throws {
            guard !condition else { return }
            throw EncodingError.invalidValue(
                value, .init(codingPath: codingPath, debugDescription: reason))
        }
        try require(codingPath.count <= JSONParser.depthMax, "it is nested too deeply")
        switch value {
        case let text as String: stored = .string(text)
        case let flag as Bool: stored = .bool(flag)
        case let number as any BinaryInteger: stored = .number(number.description)
        case let number as any BinaryFloatingPoint & LosslessStringConvertible:
            try require(number.isFinite, "JSON has no infinity or NaN")
            stored = .number(number.description)
        case let number as Decimal:
            try require(number.isFinite, "JSON has no infinity or NaN")
            stored = .number(number.description)
        case let date as Date:
            try require(Instant.range.contains(date), "FHIR's years are 1 to 9999")
            stored = .string(Instant.text(date))
        case let data as Data: stored = .string(data.base64EncodedString())
        case let url as URL: stored = .string(url.absoluteString)
        default: try value.encode(to: self)
        }
    }
}

extension ValueEncoder {
    private struct Members<Key: CodingKey>: KeyedEncodingContainerProtocol {
        let owner: ValueEncoder
        var codingPath: [any CodingKey] { owner.codingPath }

        func encodeNil(forKey key: Key) { owner.member(key).encodeNil() }
        func encode<Value: Encodable>(_ value: Value, forKey key: Key) throws {
            try owner.member(key).encode(value)
        }
        func nestedContainer<Nested: CodingKey>(keyedBy type: Nested.Type, forKey key: Key)
            -> KeyedEncodingContainer<Nested>
        { owner.member(key).container(keyedBy: type) }
        func nestedUnkeyedContainer(forKey key: Key) -> any UnkeyedEncodingContainer {
            owner.member(key).unkeyedContainer()
        }
        func superEncoder() -> any Encoder { owner.member(PathKey("super")) }
        func superEncoder(forKey key: Key) -> any Encoder { owner.member(key) }
    }

    private struct Elements: UnkeyedEncodingContainer {
        let owner: ValueEncoder
        var codingPath: [any CodingKey] { owner.codingPath }
        var count: Int { owner.elements.count }

        func encodeNil() { owner.nextElement().encodeNil() }
        func encode<Value: Encodable>(_ value: Value) throws {
            try owner.nextElement().encode(value)
        }
        func nestedContainer<Nested: CodingKey>(keyedBy type: Nested.Type)
            -> KeyedEncodingContainer<Nested>
        { owner.nextElement().container(keyedBy: type) }
        func nestedUnkeyedContainer() -> any UnkeyedEncodingContainer {
            owner.nextElement().unkeyedContainer()
        }
        func superEncoder() -> any Encoder { owner.nextElement() }
    }
}

/// FHIR's `instant`.
enum Instant {
    static let range =
        Date(timeIntervalSince1970: -62_135_596_800)..<Date(timeIntervalSince1970: 253_402_300_799)

    static func text(_ date: Date) -> String {
        // Foundation truncates the fraction, so 0.123 as a binary number could be written as 0.122.
        Date.ISO8601FormatStyle(includingFractionalSeconds: true).format(date + 0.0005)
    }

    static func date(_ text: String) throws -> Date {
        try Date.ISO8601FormatStyle(
            timeZoneSeparator: .colon, includingFractionalSeconds: text.contains(".")
        ).parse(text)
    }
}
