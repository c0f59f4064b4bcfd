import JSON
import Primitives

/// JSON (RFC 8259) as far as the manifest needs it, and no further: integers only, no field twice
/// in an object, valid UTF-8, bounded nesting.
enum JSONText: Equatable {
    case object([Field])
    case array([JSONText])
    case string(String)
    /// Negative numbers and fractions do not occur in the format.
    case integer(UInt64)
    case null

    struct Field: Equatable {
        var name: String
        var value: JSONText
    }

    struct Problem: Error, Equatable {
        var reason: String
    }

    static let depthMax = 16
    static let fieldsMax = 32
    /// Values in one text: what a manifest of the largest size holds, and half as many again. A
    /// hostile text cannot take a hundred times its size in memory.
    static let valuesMax = 8_000_000

    // MARK: Writing

    /// Two spaces of indentation, fields in the order given, a newline at the end.
    var text: Bytes {
        var out = ""
        write(to: &out, indentation: 0)
        out += "\n"
        return Bytes(out.utf8)
    }

    private func write(to out: inout String, indentation: Int) {
        switch self {
        case .null: out += "null"
        case .integer(let value): out += String(value)
        case .string(let value): Self.write(value, to: &out)
        case .array(let values):
            Self.write(values, "[", "]", to: &out, indentation) { value, out in
                value.write(to: &out, indentation: indentation + 1)
            }
        case .object(let fields):
            Self.write(fields, "{", "}", to: &out, indentation) { field, out in
                Self.write(field.name, to: &out)
                out += ": "
                field.value.write(to: &out, indentation: indentation + 1)
            }
        }
    }

    private static func write<T>(
        _ items: [T], _ open: String, _ close: String, to out: inout String, _ indentation: Int,
        _ each: (T, inout String) -> Void
    ) {
        out += open
        for (position, item) in items.enumerated() {
            out += position == 0 ? "\n" : ",\n"
            out += String(repeating: "  ", count: indentation + 1)
            each(item, &out)
        }
        if !items.isEmpty { out += "\n" + String(repeating: "  ", count: indentation) }
        out += close
    }

    private static func write(_ string: String, to out: inout String) {
        out += "\""
        for scalar in string.unicodeScalars {
            switch scalar {
            case "\"": out += "\\\""
            case "\\": out += "\\\\"
            case "\u{0}"..<"\u{20}":
                let digits = String(scalar.value, radix: 16)
                out += "\\u" + String(repeating: "0", count: 4 - digits.count) + digits
            default: out.unicodeScalars.append(scalar)
            }
        }
        out += "\""
    }

    // MARK: Reading

    init(_ bytes: Bytes, valuesMax: Int = Self.valuesMax) throws(Problem) {
        let value: JSONValue
        do throws(JSONParseError) {
            value = try JSONParser.parse(bytes, valuesMax: valuesMax)
        } catch {
            throw Problem(reason: error.description)
        }
        try self.init(value, depth: 0)
    }

    private init(_ value: JSONValue, depth: Int) throws(Problem) {
        guard depth < Self.depthMax else {
            throw Problem(reason: "nested deeper than \(Self.depthMax) levels")
        }
        switch value {
        case .null: self = .null
        case .string(let string): self = .string(string)
        case .bool(let value): throw Problem(reason: "the format has no value \(value)")
        case .number(let text):
            guard !text.hasPrefix("-"), let integer = UInt64(text) else {
                throw Problem(reason: "\(text.prefix(32)) is not an unsigned integer of 64 bits")
            }
            self = .integer(integer)
        case .array(let values):
            self = .array(
                try values.map { value throws(Problem) in try Self(value, depth: depth + 1) })
        case .object(let object):
            guard object.members.count <= Self.fieldsMax else {
                throw Problem(reason: "an object has more than \(Self.fieldsMax) fields")
            }
            self = .object(
                try object.members.map { member throws(Problem) in
                    Field(name: member.name, value: try Self(member.value, depth: depth + 1))
                })
        }
    }
}
