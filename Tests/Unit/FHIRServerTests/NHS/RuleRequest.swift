import FHIRCore
import Foundation
import JSON
import Testing

/// A request in a table of the folder `Rules`, as fields that are separated by ` | `.
///
/// | Field | Meaning |
/// |---|---|
/// | `GET path` | The method, and a path that is absolute or below the table's mount |
/// | `Name: value` | A header. Without a value, it is left out |
/// | JSON with `'` for `"` | The body. `$name` is a member of fragments.json, and `$name{'a/0/b':1,'c':null}` is that with changes |
/// | `raw text` | The body as it stands |
/// | `patch add /a 1; remove /b` | A PDS patch. A valid operation goes first, so a refusal must also undo that |
/// | `# text` | A comment |
///
/// `<day 2>` is the day after tomorrow, and `<3*a>` is `aaa`.
struct RuleRequest {
    var method = "GET"
    var path = ""
    var headers: [String: String] = [:]
    var body: [UInt8]?

    private static let fragments = Result { try json(expanded(file("fragments.json"), [:])) }

    static func file(_ name: String) throws -> String {
        let folder = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
        return try String(
            contentsOf: folder.appendingPathComponent("Rules/" + name), encoding: .utf8)
    }

    /// - Parameter variables: the values of further `<name>`s.
    init(_ fields: [String], _ variables: [String: String]) throws {
        for field in fields where !field.hasPrefix("#") {
            let text = Self.expanded(field, variables)
            let word = String(text.prefix { $0 != " " })
            let rest = String(text.dropFirst(word.count + 1))
            switch word {
            case "GET", "POST", "PUT", "PATCH", "DELETE": (method, path) = (word, rest)
            case "raw": body = Array(rest.utf8)
            case "patch": body = try Self.patch("add /multipleBirthInteger 1; " + rest).serialized()
            case _ where word.hasSuffix(":"):
                headers[String(word.dropLast())] = rest.isEmpty ? nil : rest
            default: body = try Self.value(text).serialized()
            }
        }
    }

    private static func expanded(_ text: String, _ variables: [String: String]) -> String {
        let parts = text.components(separatedBy: "<")
        var result = parts[0]
        for part in parts.dropFirst() {
            let name = String(part.prefix { $0 != ">" })
            let factors = name.split(separator: "*", maxSplits: 1)
            var value = variables[name]
            if name.hasPrefix("day "), let offset = Int(name.dropFirst(4)) {
                value = day(offset)
            } else if factors.count == 2, let count = Int(factors[0]) {
                value = String(repeating: String(factors[1]), count: count)
            }
            result += value ?? "<"
            result += value == nil ? part : String(part.dropFirst(name.count + 1))
        }
        return result
    }

    static func day(_ offset: Int) -> String {
        let seconds: Int = Int(Date().timeIntervalSince1970) + offset * 86_400
        return String(Moment.instant(microseconds: UInt64(seconds) * 1_000_000).prefix(10))
    }

    private static func patch(_ text: String) throws -> JSONValue {
        var operations: [JSONValue] = []
        for line in text.components(separatedBy: "; ") {
            let words: [String] = line.split(separator: " ", maxSplits: 2).map { String($0) }
            var operation = JSONObject(["op": .string(words[0]), "path": .string(words[1])])
            if words.count > 2 { operation["value"] = try value(words[2]) }
            operations.append(.object(operation))
        }
        return ["patches": .array(operations)]
    }

    private static func value(_ text: String) throws -> JSONValue {
        let parts = text.components(separatedBy: "$")
        var marked = parts[0]
        for part in parts.dropFirst() {
            let name = part.prefix { $0.isLetter }
            let rest = part.dropFirst(name.count)
            marked +=
                rest.hasPrefix("{")
                ? "{'$':'\(name)',\(rest.dropFirst())" : "{'$':'\(name)'}\(rest)"
        }
        return try resolved(json(marked.replacingOccurrences(of: "'", with: "\"")))
    }

    private static func resolved(_ value: JSONValue) throws -> JSONValue {
        if let items = value.array { return .array(try items.map(resolved)) }
        guard let object = value.object else { return value }
        let members = try object.members.map { JSONObject.Member($0.name, try resolved($0.value)) }
        guard let name = object["$"]?.string else { return .object(JSONObject(members)) }
        let all = try fragments.get()
        var result: JSONValue = try #require(all[name], "fragments.json lacks \(name)")
        for change in members.dropFirst() {
            result = try setting(
                change.name.components(separatedBy: "/")[...], of: result, to: change.value)
        }
        return result
    }

    private static func setting(
        _ path: ArraySlice<String>, of parent: JSONValue?, to value: JSONValue
    ) throws -> JSONValue {
        guard let step = path.first else { return value }
        let removes = path.count == 1 && value == .null
        if var items = parent?.array, let index = Int(step), items.indices.contains(index) {
            items[index] = try setting(path.dropFirst(), of: items[index], to: value)
            if removes { items.remove(at: index) }
            return .array(items)
        }
        let found: JSONObject? = parent?.object
        var object: JSONObject = try #require(found, "the fragment has no place for \(step)")
        object[step] = try setting(path.dropFirst(), of: object[step], to: value)
        if removes { object[step] = Optional<JSONValue>.none }
        return .object(object)
    }
}
