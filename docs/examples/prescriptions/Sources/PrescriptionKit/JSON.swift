import Foundation

/// A JSON value. Equality ignores white space and the order of an object's members.
enum JSON: Equatable, Sendable, Codable {
    case object([String: JSON])
    case array([JSON])
    case string(String)
    case number(Decimal)
    case bool(Bool)
    case null

    static let depthMax = 32

    /// Parses a file in UTF-8, with or without a byte order mark, or in UTF-16 with one.
    init(file: Data) throws(InvalidMessage) {
        let text = try Self.utf8(file)
        let written = try Self.scan(text)
        do {
            self = try JSONDecoder().decode(JSON.self, from: text)
        } catch {
            throw InvalidMessage("the message is not valid JSON" + Self.errorPosition(in: text))
        }
        // JSONDecoder silently keeps one of two members with the same name.
        guard memberCount == written else {
            throw InvalidMessage("an object in the message has two members with the same name")
        }
    }

    init(from decoder: any Decoder) throws {
        let value = try decoder.singleValueContainer()
        if value.decodeNil() {
            self = .null
        } else if let string = try? value.decode(String.self) {
            self = .string(string)
        } else if let object = try? value.decode([String: JSON].self) {
            self = .object(object)
        } else if let array = try? value.decode([JSON].self) {
            self = .array(array)
        } else if let bool = try? value.decode(Bool.self) {
            self = .bool(bool)
        } else {
            self = .number(try value.decode(Decimal.self))
        }
    }

    func encode(to encoder: any Encoder) throws {
        var value = encoder.singleValueContainer()
        switch self {
        case .object(let object): try value.encode(object)
        case .array(let array): try value.encode(array)
        case .string(let string): try value.encode(string)
        case .number(let number): try value.encode(number)
        case .bool(let bool): try value.encode(bool)
        case .null: try value.encodeNil()
        }
    }

    private var memberCount: Int {
        switch self {
        case .object(let object): object.values.reduce(object.count) { $0 + $1.memberCount }
        case .array(let array): array.reduce(0) { $0 + $1.memberCount }
        case .string, .number, .bool, .null: 0
        }
    }

    private static func utf8(_ file: Data) throws(InvalidMessage) -> Data {
        if file.starts(with: [0xFF, 0xFE]) || file.starts(with: [0xFE, 0xFF]),
            let text = String(data: file, encoding: .utf16)
        {
            return Data(text.utf8)
        }
        let text = Data(file.dropFirst(file.starts(with: [0xEF, 0xBB, 0xBF]) ? 3 : 0))
        guard !text.isEmpty else { throw InvalidMessage("the message is empty") }
        guard !text.contains(0), String(validating: text, as: UTF8.self) != nil else {
            throw InvalidMessage("the message is not UTF-8 text: save it as UTF-8")
        }
        return text
    }

    /// Enforces `depthMax` before the decoder recurses, and counts the members of all objects.
    private static func scan(_ text: Data) throws(InvalidMessage) -> Int {
        var (depth, members, isInString, isEscaped) = (0, 0, false, false)
        for byte in text {
            switch Unicode.Scalar(byte) {
            case _ where isEscaped: isEscaped = false
            case "\"": isInString.toggle()
            case let character where isInString: isEscaped = character == "\\"
            case "{", "[": depth += 1
            case "}", "]": depth -= 1
            case ":": members += 1
            default: break
            }
            guard depth <= depthMax else {
                throw InvalidMessage("the message is nested deeper than \(depthMax) levels")
            }
        }
        return members
    }

    /// On Linux only JSONSerialization reports where a syntax error is, as a byte offset in its text.
    private static func errorPosition(in text: Data) -> String {
        do {
            _ = try JSONSerialization.jsonObject(with: text)
        } catch {
            if let match = "\(error)".firstMatch(of: /character (\d+)/), let offset = Int(match.1) {
                return " near line \(text.prefix(offset).count { $0 == 0x0A } + 1)"
            }
        }
        return ""
    }
}
