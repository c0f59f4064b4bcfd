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
            // Printable ASCII needs no lookup of Unicode properties.
            if let text = value.string, text.utf8.count <= most,
                !text.containsByte(where: { $0 < 0x20 || $0 > 0x7E }),
                text.containsByte(where: { $0 != 0x20 })
            {
                return
            }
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
        switch pruning(value) {
        case .unchanged: value
        case .changed(let kept): kept
        case .dropped: nil
        }
    }

    /// Most stored values fit their shape, and are then shared with the result instead of being copied.
    private enum Pruning {
        case unchanged, dropped
        case changed(JSONValue)

        init(keeps: Bool) { self = keeps ? .unchanged : .dropped }
    }

    /// Most values are text, which needs no call.
    @inline(__always)
    private func pruning(_ value: JSONValue) -> Pruning {
        if case .text = self, case .string = value { return .unchanged }
        return pruning(other: value)
    }

    private func pruning(other value: JSONValue) -> Pruning {
        switch self {
        case .any: return .unchanged
        case .text: break
        case .boolean: if case .bool = value { return .unchanged }
        case .code(let codes, let legacy):
            guard case .string(let text) = value else { break }
            return Pruning(keeps: codes.contains(text) || legacy.contains(text))
        case .date:
            guard case .string(let text) = value, text.utf8.count >= 10 else { break }
            return text.utf8.count == 10 ? .unchanged : .changed(.string(String(text.prefix(10))))
        case .dateTime:
            if case .string(let text) = value { return Pruning(keeps: DateInterval(text) != nil) }
        case .integer(let range):
            guard case .number(let text) = value else { break }
            return Pruning(keeps: Int(text).map(range.contains) == true)
        case .list(let item, let counts):
            if case .array(let items) = value { return item.pruning(each: items, counts) }
        case .object(let members, let required, _):
            if case .object(let object) = value { return Self.pruning(object, members, required) }
        case .byURL(let choices, let other):
            guard let url = value["url"]?.string else { break }
            guard let index = Self.index(of: url, in: choices) else {
                return other?.pruning(value) ?? .dropped
            }
            return choices[index].shape.pruning(value)
        }
        return .dropped
    }

    private func pruning(each items: [JSONValue], _ counts: ClosedRange<Int>) -> Pruning {
        // It stays nil until an item changes.
        var kept: [JSONValue]?
        for index in items.indices {
            let outcome: Pruning = pruning(items[index])
            if case .unchanged = outcome {
                kept?.append(items[index])
                continue
            }
            if kept == nil { kept = Array(items[..<index]) }
            if case .changed(let item) = outcome { kept?.append(item) }
        }
        let count: Int = kept?.count ?? items.count
        guard count >= max(1, counts.lowerBound) else { return .dropped }
        if count > counts.upperBound {
            return .changed(.array(Array((kept ?? items)[..<counts.upperBound])))
        }
        return kept.map { .changed(.array($0)) } ?? .unchanged
    }

    private static func pruning(_ object: JSONObject, _ shapes: [Member], _ required: [String])
        -> Pruning
    {
        let members: [JSONObject.Member] = object.members
        // It stays nil until a member changes.
        var kept: [JSONObject.Member]?
        for at in members.indices {
            var outcome: Pruning = .dropped
            if let index = index(of: members[at].name, in: shapes) {
                outcome = shapes[index].shape.pruning(members[at].value)
            }
            if case .unchanged = outcome {
                kept?.append(members[at])
                continue
            }
            if kept == nil { kept = Array(members[..<at]) }
            if case .changed(let value) = outcome {
                kept?.append(JSONObject.Member(members[at].name, value))
            }
        }
        guard let kept else { return Pruning(keeps: isWhole(object, required)) }
        return isWhole(JSONObject(kept), required) ? .changed(.object(JSONObject(kept))) : .dropped
    }

    private static func isWhole(_ object: JSONObject, _ required: [String]) -> Bool {
        for at in required.indices where object.index(of: required[at]) == nil { return false }
        return !object.members.isEmpty
    }

    static func isDate(_ text: String) -> Bool {
        text.utf8.count == 10 && DateInterval(text) != nil
    }

    private static func shape(named name: String, in members: [Member]) -> Shape? {
        index(of: name, in: members).map { members[$0].shape }
    }

    private static func index(of name: String, in members: [Member]) -> Int? {
        for at in members.indices where sameScalars(members[at].name, name) { return at }
        // The names of shapes are in ASCII, to which a few other characters are canonically equivalent.
        guard name.containsByte(where: { $0 >= 0x80 }) else { return nil }
        return members.firstIndex { $0.name == name }
    }
}
