import FHIRSearch
import JSON

/// The labels `R` and `V` of the resources within a stored one, such as a Bundle's entries, which an update keeps.
package struct NestedLabels {
    private struct Part {
        var type: String
        /// Its id and its `fullUrl`, each with its type.
        var names: Set<String>
        /// The stricter one.
        var label: JSONValue?
    }

    private var parts: [Part] = []

    package init(of stored: JSONObject) {
        _ = Self.visiting(stored) { part, _ in parts.append(part) }
    }

    /// A part keeps its label by its id or `fullUrl`. If neither is left, each new part of its type may be the same one, and
    /// gets the label. Without such a part the resource itself does, so that the label outlasts this version.
    package func added(to sent: JSONObject) -> JSONObject {
        guard parts.contains(where: { $0.label != nil }) else { return sent }
        let present: Set<String> = Set(NestedLabels(of: sent).parts.flatMap(\.names))
        let known: Set<String> = Set(parts.flatMap(\.names))
        var (kept, lost): ([String: JSONValue], [String: JSONValue]) = ([:], [:])
        for part in parts where part.label != nil {
            for name in part.names { kept[name] = Self.stricter([kept[name], part.label]) }
            if part.names.isDisjoint(with: present) {
                lost[part.type] = Self.stricter([lost[part.type], part.label])
            }
        }
        var unplaced: [String: JSONValue] = lost
        let result: JSONObject = Self.visiting(sent) { part, tree in
            let isNew: Bool = part.names.isDisjoint(with: known)
            if isNew { unplaced[part.type] = nil }
            tree = Self.adding(isNew ? [lost[part.type]] : part.names.map { kept[$0] }, to: tree)
        }
        return Self.adding(Array(unplaced.values), to: result)
    }

    private static func stricter(_ labels: [JSONValue?]) -> JSONValue? {
        labels.first { $0?["code"] == "V" } ?? labels.first { $0?["code"] == "R" } ?? nil
    }

    private static func adding(_ labels: [JSONValue?], to tree: JSONObject) -> JSONObject {
        guard let label = stricter(labels) else { return tree }
        return KeptResource.merging(
            "security", of: JSONObject(["meta": ["security": [label]]]), into: tree)
    }

    /// Lets `body` change each resource within the holder, at any depth.
    private static func visiting(_ holder: JSONObject, _ body: (Part, inout JSONObject) -> Void)
        -> JSONObject
    {
        func visit(_ json: JSONValue) -> JSONValue {
            if let items = json.array { return .array(items.map(visit)) }
            guard var tree = json.object.map({ visiting($0, body) }) else { return json }
            guard let type = tree["resourceType"]?.string else { return .object(tree) }
            let names: [String] = [tree["id"], holder["fullUrl"]].compactMap { $0?.string }
            let label: JSONValue? = stricter(tree["meta"]?["security"]?.array ?? [])
            body(Part(type: type, names: Set(names.map { "\(type) \($0)" }), label: label), &tree)
            return .object(tree)
        }
        var result: JSONObject = holder
        for name in Filing.nesting {
            if let value = holder[name] { result[name] = visit(value) }
        }
        return result
    }
}
