import JSON

extension JSONValue {
    static let definitions: String = "http://hl7.org/fhir/StructureDefinition/"
    /// The start of the URL of an extension that carries an element of R5.
    static let r5Element: String = "http://hl7.org/fhir/5.0/StructureDefinition/extension-"

    /// The items of an array member; empty if it is absent or is not an array.
    func items(_ name: String) -> [JSONValue] { self[name]?.array ?? [] }

    /// The member for a choice element such as `value[x]`.
    func choice(_ prefix: String) -> JSONObject.Member? {
        object?.members.first { $0.name.hasPrefix(prefix) }
    }

    /// A primitive value as text, or the code of a Coding.
    var text: String? {
        switch self {
        case .string(let text), .number(let text): text
        case .bool(let flag): String(flag)
        default: self["code"]?.string
        }
    }

    /// The text of the element's `value[x]`.
    var valueText: String? { choice("value")?.value.text }

    /// The extensions whose URLs end with this name.
    func extensions(_ name: String) -> [JSONValue] {
        items("extension").filter { $0["url"]?.string?.hasSuffix(name) == true }
    }

    func extensionText(_ name: String) -> String? { extensions(name).first?.valueText }

    /// `deprecated` or `withdrawn`, if the element's standards status is one of them.
    var retirement: String? {
        extensionText("-standards-status").flatMap {
            $0 == "deprecated" || $0 == "withdrawn" ? $0 : nil
        }
    }

    /// An object of the members that have a value. FHIR JSON has no empty arrays.
    static func compact(_ members: KeyValuePairs<String, JSONValue?>) -> JSONValue {
        let present: [JSONObject.Member] = members.compactMap { name, value in
            value.flatMap { $0.array?.isEmpty == true ? nil : JSONObject.Member(name, $0) }
        }
        return .object(JSONObject(present))
    }

    static func parameters(_ entries: [JSONValue?]) -> JSONValue {
        ["resourceType": "Parameters", "parameter": .array(entries.compactMap { $0 })]
    }

    static func parameter(_ name: String, _ type: String, _ value: JSONValue?) -> JSONValue? {
        value.map { ["name": .string(name), type: $0] }
    }

    static func parameter(_ name: String, _ type: String, text: String?) -> JSONValue? {
        parameter(name, type, text.json)
    }

    static func parameter(_ name: String, flag: Bool?) -> JSONValue? {
        parameter(name, "valueBoolean", flag.map(JSONValue.bool))
    }

    static func parameter(_ name: String, parts: [JSONValue?]) -> JSONValue? {
        parameter(name, "part", .array(parts.compactMap { $0 }))
    }

    /// The parameter `issues`, unless there are none.
    static func parameter(issues: [JSONValue]) -> JSONValue? {
        if issues.isEmpty { return nil }
        return parameter(
            "issues", "resource", ["resourceType": "OperationOutcome", "issue": .array(issues)])
    }
}

extension Optional<String> {
    var json: JSONValue? { map(JSONValue.string) }
}

extension Sequence where Element: Hashable {
    /// The first of each group of equal elements, in their order.
    var distinct: [Element] {
        var seen: Set<Element> = []
        return filter { seen.insert($0).inserted }
    }
}
