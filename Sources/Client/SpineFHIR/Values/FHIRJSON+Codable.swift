import JSON

/// With this library's coders nothing is lost. Others, such as Foundation's, lose trailing zeros and the order of members.
extension FHIRJSON: Codable {
    /// Reads any JSON value.
    public init(from decoder: any Decoder) throws {
        if let own = decoder as? ValueDecoder {
            value = own.value
            return
        }
        let container = try decoder.singleValueContainer()
        func read<Value: Decodable>(_ type: Value.Type) throws -> Value? {
            do { return try container.decode(type) } catch DecodingError.typeMismatch { return nil }
        }
        if container.decodeNil() {
            value = .null
        } else if let text = try read(String.self) {
            value = .string(text)
        } else if let flag = try read(Bool.self) {
            value = .bool(flag)
        } else if let elements = try read([FHIRJSON].self) {
            value = .array(elements.map(\.value))
        } else if let members = try read([String: FHIRJSON].self) {
            let sorted = members.sorted { $0.key < $1.key }
            value = .object(JSONObject(sorted.map { JSONObject.Member($0.key, $0.value.value) }))
        } else {
            value = .number(try FHIRDecimal(from: decoder).description)
        }
    }

    /// Writes the value.
    public func encode(to encoder: any Encoder) throws {
        if let own = encoder as? ValueEncoder { return own.store(value) }
        switch value {
        case .object(let object):
            var container = encoder.container(keyedBy: PathKey.self)
            for member in object.members {
                try container.encode(FHIRJSON(value: member.value), forKey: PathKey(member.name))
            }
        case .array: try elements.encode(to: encoder)
        case .string(let text): try text.encode(to: encoder)
        case .number(let lexeme): try FHIRDecimal(lexeme: lexeme).encode(to: encoder)
        case .bool(let flag): try flag.encode(to: encoder)
        case .null:
            var container = encoder.singleValueContainer()
            try container.encodeNil()
        }
    }
}

/// A member's name or an element's index.
struct PathKey: CodingKey {
    var stringValue: String
    var intValue: Int?

    init(_ name: String) { stringValue = name }
    init(stringValue: String) { self.stringValue = stringValue }
    init(intValue: Int) { (stringValue, self.intValue) = (String(intValue), intValue) }
}

/// Says where coding failed and why. It quotes no value, which may be a patient's.
enum CodingFailure {
    static func describe(_ error: any Error) -> String {
        switch error {
        case DecodingError.keyNotFound(let key, let context):
            "\(path(context.codingPath + [key])) is missing"
        case DecodingError.valueNotFound(_, let context): "\(path(context.codingPath)) is null"
        case DecodingError.typeMismatch(let type, let context):
            "\(path(context.codingPath)) is not of type \(type)"
        // The standard library's text for an unknown case of an enum quotes the value.
        case DecodingError.dataCorrupted(let context):
            "\(path(context.codingPath)) has a value that its type does not allow"
        case EncodingError.invalidValue(_, let context):
            "\(path(context.codingPath)): \(context.debugDescription)"
        default: "\(error)"
        }
    }

    private static func path(_ keys: [any CodingKey]) -> String {
        let steps = keys.map { key in key.intValue.map { "[\($0)]" } ?? ".\(key.stringValue)" }
        return keys.isEmpty ? "the value" : String(steps.joined().trimmingPrefix("."))
    }
}
