import Foundation
import JSON

/// A key or value could not be converted from or to text or JSON.
///
/// It never holds any part of the key or the value, so it is safe to log.
public struct SpineValueError: Error, Hashable, Sendable, CustomStringConvertible {
    /// Such as "the value is not a valid Patient: name.family is missing".
    public let reason: String
    /// The revision at which the record was written; nil if it was not read from the store.
    public let modRevision: Int64?

    public var description: String {
        reason + (modRevision.map { " (the record written at revision \($0))" } ?? "")
    }
}

/// Conversions whose errors do not quote the record, as Foundation's do.
enum ValueCoding {
    static func text(_ bytes: [UInt8], of part: String = "value", at revision: Int64?)
        throws(SpineValueError) -> String
    {
        guard let text = String(validating: bytes, as: UTF8.self) else {
            throw SpineValueError(reason: "the \(part) is not valid UTF-8", modRevision: revision)
        }
        return text
    }

    static func decode<Value: Decodable>(
        _ bytes: [UInt8], as type: Value.Type, _ decoder: JSONDecoder, at revision: Int64?
    ) throws(SpineValueError) -> Value {
        _ = try text(bytes, at: revision)
        do {
            return try decoder.decode(type, from: Data(bytes))
        } catch {
            let isJSON = (try? JSONDecoder().decode(AnyJSON.self, from: Data(bytes))) != nil
            throw SpineValueError(
                reason: isJSON
                    ? "the value is not a valid \(type): \(describe(error))"
                    : "the value is not valid JSON\(syntaxError(in: bytes))", modRevision: revision)
        }
    }

    static func encode<Value: Encodable>(_ value: Value, _ encoder: JSONEncoder)
        throws(SpineValueError) -> [UInt8]
    {
        do {
            return [UInt8](try encoder.encode(value))
        } catch {
            throw SpineValueError(
                reason: "the \(Value.self) cannot be encoded as JSON: \(describe(error))",
                modRevision: nil)
        }
    }

    private static func syntaxError(in bytes: [UInt8]) -> String {
        do throws(JSONParseError) {
            _ = try JSONParser.parse(bytes)
            return ""
        } catch {
            return ": \(error.text(quotingByte: false))"
        }
    }

    private struct AnyJSON: Decodable {
        init(from decoder: any Decoder) {}
    }

    private static func describe(_ error: any Error) -> String {
        switch error {
        case DecodingError.keyNotFound(let key, let context):
            "\(name(context.codingPath + [key])) is missing"
        case DecodingError.valueNotFound(_, let context): "\(name(context.codingPath)) is null"
        case DecodingError.typeMismatch(let type, let context):
            "\(name(context.codingPath)) is not of type \(type)"
        case DecodingError.dataCorrupted(let context):
            "\(name(context.codingPath)) has an invalid value"
        case EncodingError.invalidValue(_, let context):
            "\(name(context.codingPath)) has an invalid value"
        default: "its coding threw \(type(of: error))"
        }
    }

    /// Only the keys of a `CodingKeys` type are named. Others, such as a dictionary's, are data.
    private static func name(_ path: [any CodingKey]) -> String {
        guard !path.isEmpty else { return "the top level" }
        return path.map { key in
            let isDeclared =
                "\(type(of: key))".hasSuffix("CodingKeys")
                && Mirror(reflecting: key).children.isEmpty
            return isDeclared ? key.stringValue : "*"
        }.joined(separator: ".")
    }
}

extension KeyValue {
    /// The key as UTF-8 text.
    public func keyText() throws(SpineValueError) -> String {
        try ValueCoding.text(key, of: "key", at: modRevision)
    }

    /// The value as UTF-8 text.
    public func text() throws(SpineValueError) -> String {
        try ValueCoding.text(value, at: modRevision)
    }

    /// The value, decoded from JSON.
    public func decode<Value: Decodable>(
        as type: Value.Type, decoder: JSONDecoder = JSONDecoder()
    ) throws(SpineValueError) -> Value {
        try ValueCoding.decode(value, as: type, decoder, at: modRevision)
    }
}
