import JSON

/// A CodeSystem resource, indexed by code.
package struct CodeSystem: Sendable {
    package struct Concept: Sendable {
        package let code: String
        package let display: String?
        package let definition: String?
        /// `concept.designation` and `concept.property`, as written.
        package let designations: [JSONValue]
        package let properties: [JSONValue]
        /// The codes of the direct parents and children.
        package fileprivate(set) var parents: [String] = []
        package fileprivate(set) var children: [String] = []

        package var isAbstract: Bool {
            (values(of: "notSelectable") + values(of: "abstract")).contains("true")
        }

        /// A deprecated concept is still active (R4 "CodeSystem", "Concept Status").
        package var isInactive: Bool {
            values(of: "inactive").contains("true") || values(of: "status").contains("retired")
        }

        /// The values of a property as text; the code for a Coding.
        func values(of property: String) -> [String] {
            properties.compactMap { entry in
                guard entry["code"]?.string == property else { return nil }
                switch entry.choice("value")?.value {
                case .string(let text), .number(let text): return text
                case .bool(let flag): return String(flag)
                case let other: return other?["code"]?.string
                }
            }
        }
    }

    package let url: String
    package let version: String?
    package let name: String?
    /// False for a fragment or an example: a code that is not listed may still exist.
    package let isComplete: Bool
    /// In document order.
    package private(set) var concepts: [Concept] = []
    /// The codes of the properties that the resource declares or uses.
    private(set) var propertyCodes: Set<String> = []
    private var indexes: [String: Int] = [:]
    /// By lower-case code. Empty if the system is case-sensitive.
    private var foldedIndexes: [String: Int] = [:]

    /// nil for a resource that defines no codes of its own: a supplement or a placeholder.
    package init?(_ resource: JSONValue) {
        let content = resource["content"]?.string ?? "complete"
        guard content != "not-present", content != "supplement" else { return nil }
        url = resource["url"]?.string ?? ""
        version = resource["version"]?.string
        name = resource["name"]?.string
        isComplete = content == "complete"
        propertyCodes = Set(resource.items("property").compactMap { $0["code"]?.string })

        var links: [(parent: String, child: String)] = []
        var pending = resource.items("concept").reversed().map { ($0, String?.none) }
        while let (entry, parent) = pending.popLast() {
            guard let code = entry["code"]?.string else { continue }
            let concept = Concept(
                code: code, display: entry["display"]?.string,
                definition: entry["definition"]?.string, designations: entry.items("designation"),
                properties: entry.items("property"))
            if let parent { links.append((parent, code)) }
            if !concept.properties.isEmpty {
                propertyCodes.formUnion(concept.properties.compactMap { $0["code"]?.string })
                let parents = concept.values(of: "parent") + concept.values(of: "subsumedBy")
                links += parents.map { ($0, code) } + concept.values(of: "child").map { (code, $0) }
            }
            pending += entry.items("concept").reversed().map { ($0, code) }
            guard indexes[code] == nil else { continue }
            indexes[code] = concepts.count
            // R4 advises accepting any case when `caseSensitive` is absent.
            if resource["caseSensitive"] != true {
                foldedIndexes[code.lowercased()] = concepts.count
            }
            concepts.append(concept)
        }
        var seen: Set<[Int]> = []
        for link in links {
            guard let parent = indexes[link.parent], let child = indexes[link.child],
                seen.insert([parent, child]).inserted
            else { continue }
            concepts[parent].children.append(link.child)
            concepts[child].parents.append(link.parent)
        }
    }

    /// Adds to a resource the concepts of the others that have its version, since a large system is often stored in parts.
    /// Its own entry for a code takes precedence.
    package static func joining(_ resource: JSONObject, with others: [JSONObject]) -> JSONObject {
        func content(_ part: JSONObject) -> String { part["content"]?.string ?? "complete" }
        let parts: [JSONObject] = ([resource] + others).filter {
            $0["version"] == resource["version"] && ["complete", "fragment"].contains(content($0))
        }
        guard parts.count > 1 else { return resource }
        var joined: JSONObject = parts[0]
        for name in ["property", "concept"] {
            joined.set(name, to: .array(parts.flatMap { $0[name]?.array ?? [] }), after: nil)
        }
        let isComplete: Bool = parts.contains { content($0) == "complete" }
        joined.set("content", to: .string(isComplete ? "complete" : "fragment"), after: nil)
        return joined
    }

    package func concept(_ code: String) -> Concept? {
        (indexes[code] ?? foldedIndexes[code.lowercased()]).map { concepts[$0] }
    }

    /// The code and all codes below it. Empty for an unknown code.
    package func descendants(of code: String) -> Set<String> { closure(of: code) { $0.children } }

    /// The code and all codes above it. Empty for an unknown code.
    package func ancestors(of code: String) -> Set<String> { closure(of: code) { $0.parents } }

    private func closure(of code: String, along next: (Concept) -> [String]) -> Set<String> {
        var found: Set<String> = []
        var pending = [code]
        while let code = pending.popLast() {
            if let concept = concept(code), found.insert(concept.code).inserted {
                pending += next(concept)
            }
        }
        return found
    }
}

extension JSONValue {
    /// The items of an array member; empty if it is absent or is not an array.
    func items(_ name: String) -> [JSONValue] { self[name]?.array ?? [] }

    /// The member for a choice element such as `value[x]`.
    func choice(_ prefix: String) -> JSONObject.Member? {
        object?.members.first { $0.name.hasPrefix(prefix) }
    }

    /// An object of the members that have a value. FHIR JSON has no empty arrays.
    static func compact(_ members: KeyValuePairs<String, JSONValue?>) -> JSONValue {
        let present = members.compactMap { name, value in
            value.flatMap { $0 == [] ? nil : JSONObject.Member(name, $0) }
        }
        return .object(JSONObject(present))
    }
}

extension Optional<String> {
    var json: JSONValue? { map(JSONValue.string) }
}
