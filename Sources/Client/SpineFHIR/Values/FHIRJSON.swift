import JSON

/// Any resource, or a part of one, without loss: decimals keep their digits and objects the order of their members.
///
/// Reading a missing element gives ``null``, so paths need no optional chaining: `patient["name"][0]["family"].string`.
/// Write a decimal as `FHIRJSON(FHIRDecimal)`; there is no floating-point literal, which would lose trailing zeros.
public struct FHIRJSON: Sendable {
    var value: JSONValue

    init(value: JSONValue) { self.value = value }

    /// JSON's `null`, and any missing element.
    public static let null = FHIRJSON(value: .null)

    /// A string; ``null`` for nil.
    public init(_ string: String?) { value = string.map(JSONValue.string) ?? .null }

    /// An integer.
    public init(_ integer: Int) { value = .number(String(integer)) }

    /// A decimal, as it is written.
    public init(_ decimal: FHIRDecimal) { value = .number(decimal.description) }

    /// An array.
    public init(_ elements: [FHIRJSON]) { value = .array(elements.map(\.value)) }

    /// Parses UTF-8 JSON, which may start with a byte order mark.
    ///
    /// - Throws: `invalidArgument`, also for duplicate members and for more than 100 levels.
    public init(parsing bytes: some Collection<UInt8>) throws(FHIRError) {

        do { value = try JSONParser.parse(bytes.withoutByteOrderMark) } catch {
            throw .invalid("not valid JSON: \(error)")
        }
    }

    /// Encodes a value. `Date` becomes an instant in UTC with milliseconds, `Data` base64, and `URL` a string.
    ///
    /// - Throws: `invalidArgument`, which names the element.
    public init(encoding resource: some Encodable) throws(FHIRError) {
        do { value = try ValueEncoder.encode(resource) } catch {
            throw .invalid("cannot encode \(type(of: resource)): \(CodingFailure.describe(error))")
        }
    }

    /// Converts to your own type. Elements that it has no property for are dropped.
    ///
    /// - Throws: `invalidResponse`, which names the element but never quotes its value.
    public func decode<Value: Decodable>(as type: Value.Type = Value.self) throws(FHIRError)
        -> Value
    {
        do { return try ValueDecoder(value: value, codingPath: []).decode(type) } catch {
            throw FHIRError(
                .invalidResponse, "cannot decode \(type): \(CodingFailure.describe(error))")
        }
    }

    /// A member of an object. Setting ``null`` removes it, and setting a member of anything else makes that an object.
    public subscript(name: String) -> FHIRJSON {
        get { FHIRJSON(value: value[name] ?? .null) }
        set {
            guard value.object != nil || !newValue.isNull else { return }
            var object = value.object ?? JSONObject()
            object[name] = newValue.isNull ? nil : newValue.value
            value = .object(object)
        }
    }

    /// An element of an array. Setting the one after the last appends it, and setting a later one traps.
    public subscript(index: Int) -> FHIRJSON {
        get {
            guard let values = value.array, values.indices.contains(index) else { return .null }
            return FHIRJSON(value: values[index])
        }
        set {
            var values = value.array ?? []
            if index == values.count { values.append(.null) }
            values[index] = newValue.value
            value = .array(values)
        }
    }

    /// Whether it is `null` or missing.
    public var isNull: Bool { value == .null }
    /// nil unless it is a string.
    public var string: String? { value.string }
    /// nil unless it is true or false.
    public var bool: Bool? { if case .bool(let flag) = value { flag } else { nil } }
    /// nil unless it is a number without a fraction or an exponent, that fits.
    public var int: Int? { decimal.flatMap { Int($0.description) } }
    /// nil unless it is a number.
    public var decimal: FHIRDecimal? {
        if case .number(let lexeme) = value { FHIRDecimal(lexeme: lexeme) } else { nil }
    }
    /// The elements of an array; empty for anything else.
    public var elements: [FHIRJSON] { (value.array ?? []).map(FHIRJSON.init(value:)) }
    /// The names of an object's members, in order; empty for anything else.
    public var names: [String] { value.object?.members.map(\.name) ?? [] }
    /// Compact JSON in UTF-8.
    public var bytes: [UInt8] { value.serialized() }

    /// The first extension whose `url` is the given one.
    public func `extension`(_ url: String) -> FHIRJSON {
        self["extension"].elements.first { $0["url"].string == url } ?? .null
    }

    /// The resources of one type in a Bundle.
    public func resources(ofType type: String) -> [FHIRJSON] {
        self["entry"].elements.map { $0["resource"] }.filter { $0["resourceType"].string == type }
    }
}

extension FHIRJSON: Equatable, CustomStringConvertible {
    /// The order of members does not count. The written form of numbers does.
    public static func == (a: FHIRJSON, b: FHIRJSON) -> Bool {
        switch (a.value, b.value) {
        case (.object(let first), .object(let second)):
            first.members.count == second.members.count
                && first.members.allSatisfy { second[$0.name] != nil && a[$0.name] == b[$0.name] }
        case (.array, .array): a.elements == b.elements
        default: a.value == b.value
        }
    }

    /// Compact JSON.
    public var description: String { String(decoding: bytes, as: UTF8.self) }
}

extension FHIRJSON: ExpressibleByStringInterpolation, ExpressibleByIntegerLiteral,
    ExpressibleByBooleanLiteral, ExpressibleByArrayLiteral, ExpressibleByDictionaryLiteral
{
    /// A string.
    public init(stringLiteral value: String) { self.value = .string(value) }
    /// An integer.
    public init(integerLiteral value: Int) { self.value = .number(String(value)) }
    /// True or false.
    public init(booleanLiteral value: Bool) { self.value = .bool(value) }
    /// An array.
    public init(arrayLiteral elements: FHIRJSON...) { value = .array(elements.map(\.value)) }
    /// An object. Members that are ``null`` are left out, as FHIR requires.
    public init(dictionaryLiteral members: (String, FHIRJSON)...) {
        value = .object(JSONObject())
        for (name, member) in members { self[name] = member }
    }
}
