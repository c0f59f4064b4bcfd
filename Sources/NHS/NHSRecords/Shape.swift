import FHIRCore
import JSON

/// The structure that an API's description gives a JSON value. Requests are checked against it, and stored resources
/// are pruned to it.
indirect enum Shape: Sendable {
    typealias Member = (name: String, shape: Shape)

    /// At most so many characters.
    case text(Int)
    /// `legacy` values can be stored, but not submitted.
    case code([String], legacy: [String] = [])
    /// `yyyy-mm-dd`.
    case date
    case dateTime
    case boolean
    case integer(ClosedRange<Int>)
    case list(Shape, ClosedRange<Int>)
    case object([Member], required: [String], isOpen: Bool)
    /// Extensions: an object whose `url` selects its shape. `other` is for any other URL.
    case byURL([Member], other: Shape? = nil)
    /// Left to FHIR's own validation.
    case any

    static func object(
        _ members: KeyValuePairs<String, Shape>, required: [String] = [], isOpen: Bool = false
    ) -> Shape {
        .object(members.map { ($0.key, $0.value) }, required: required, isOpen: isOpen)
    }

    /// Each extension has one member beside its `url`.
    static func extensions(
        _ choices: KeyValuePairs<String, (member: String, shape: Shape)>, other: Shape? = nil
    ) -> Shape {
        .byURL(
            choices.map { url, value in
                let members: [Member] = [("url", .any), (value.member, value.shape)]
                return (url, .object(members, required: [value.member], isOpen: false))
            }, other: other)
    }

    /// - Parameter path: names the value in errors.
    func check(_ value: JSONValue, at path: String) throws(ServiceError) {
        func invalid(_ expected: String) -> ServiceError {
            let shown = value.string.map { quoted($0) + " " } ?? ""
            return ServiceError(
                .invalidValue, "Invalid value - \(shown)in field '\(path)'. It must be \(expected)")
        }
        switch self {
        case .any: break
        case .text(let most):
            guard let text = value.string, text.contains(where: { !$0.isWhitespace }),
                text.unicodeScalars.count <= most
            else { throw invalid("text of 1 to \(most) characters") }
            if text.unicodeScalars.contains(where: { $0.properties.generalCategory == .control }) {
                throw ServiceError(
                    .unsupportedCharacters, "Field '\(path)' has a control character")
            }
        case .code(let codes, let legacy):
            if let text = value.string, legacy.contains(text) {
                throw ServiceError(
                    .unsupportedValue, "The value \(quoted(text)) cannot be set in field '\(path)'")
            }
            guard value.string.map(codes.contains) == true else {
                throw invalid((codes.count > 1 ? "one of " : "") + codes.joined(separator: ", "))
            }
        case .date: guard value.string.map(Self.isDate) == true else { throw invalid("yyyy-mm-dd") }
        case .dateTime:
            guard pruned(value) != nil else { throw invalid("yyyy-mm-ddTHH:MM:SS+00:00") }
        case .boolean: guard pruned(value) != nil else { throw invalid("true or false") }
        case .integer(let range):
            guard pruned(value) != nil else {
                throw invalid("an integer from \(range.lowerBound) to \(range.upperBound)")
            }
        case .list(let item, let counts):
            guard let items = value.array else { throw invalid("an array") }
            guard counts.contains(items.count) else {
                throw ServiceError(
                    items.count < counts.lowerBound ? .tooFewValues : .tooManyValues,
                    "Field '\(path)' has \(items.count) values. It takes \(counts.lowerBound) to \(counts.upperBound)"
                )
            }
            for (index, each) in items.enumerated() { try item.check(each, at: "\(path)/\(index)") }
        case .object(let members, let required, let isOpen):
            guard let object = value.object else { throw invalid("an object") }
            let prefix = path.isEmpty ? "" : path + "/"
            for member in object.members {
                if let shape = Self.shape(named: member.name, in: members) {
                    try shape.check(member.value, at: prefix + member.name)
                } else if !isOpen {
                    throw ServiceError(
                        .additionalProperties,
                        "The field \(quoted(prefix + member.name)) is not allowed")
                }
            }
            if let missing = required.first(where: { object[$0] == nil }) {
                throw ServiceError(.missingValue, "Missing value - '\(prefix)\(missing)'")
            }
        case .byURL(let choices, let other):
            guard let url = value["url"]?.string else {
                throw ServiceError(.missingValue, "Missing value - '\(path)/url'")
            }
            guard let shape = Self.shape(named: url, in: choices) ?? other else {
                throw ServiceError(
                    .unsupportedValue, "The extension \(quoted(url)) is not supported in '\(path)'")
            }
            try shape.check(value, at: path)
        }
    }

    /// The value without the parts that the shape cannot hold; nil if that leaves nothing, or not all that is required.
    /// Text is never cut.
    func pruned(_ value: JSONValue) -> JSONValue? {
        switch (self, value) {
        case (.any, _), (.text, .string), (.boolean, .bool): return value
        case (.code(let codes, let legacy), .string(let text)):
            return codes.contains(text) || legacy.contains(text) ? value : nil
        case (.date, .string(let text)):
            if text.utf8.count == 10 { return value }
            return text.utf8.count > 10 ? .string(String(text.prefix(10))) : nil
        case (.dateTime, .string(let text)): return DateInterval(text) == nil ? nil : value
        case (.integer(let range), .number(let text)):
            return Int(text).map(range.contains) == true ? value : nil
        case (.list(let item, let counts), .array(let items)):
            let kept = items.compactMap(item.pruned)
            guard kept.count >= max(1, counts.lowerBound) else { return nil }
            return .array(kept.count > counts.upperBound ? Array(kept[..<counts.upperBound]) : kept)
        case (.object(let members, let required, _), .object(let object)):
            let kept = JSONObject(
                object.members.compactMap { member in
                    Self.shape(named: member.name, in: members)?.pruned(member.value)
                        .map { JSONObject.Member(member.name, $0) }
                })
            let isWhole = !kept.members.isEmpty && required.allSatisfy { kept[$0] != nil }
            return isWhole ? .object(kept) : nil
        case (.byURL(let choices, let other), .object):
            return value["url"]?.string.flatMap { Self.shape(named: $0, in: choices) ?? other }?
                .pruned(value)
        default: return nil
        }
    }

    static func isDate(_ text: String) -> Bool {
        text.utf8.count == 10 && DateInterval(text) != nil
    }

    private static func shape(named name: String, in members: [Member]) -> Shape? {
        members.first { $0.name == name }?.shape
    }
}
