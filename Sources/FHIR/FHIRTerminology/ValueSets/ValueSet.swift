import JSON

/// A ValueSet resource with its rules parsed.
package struct ValueSet: Sendable {
    /// An `include` or `exclude`. A code matches if it meets all parts of the rule.
    struct Rule {
        let system: Canonical?
        /// The elements of the codes that it lists, in their order and by code.
        private(set) var listed: [JSONValue]?
        private(set) var listings: [String: JSONValue]
        let filters: [ConceptFilter]
        let imports: [String]

        init(_ entry: JSONValue) {
            let version: String? = entry["version"]?.string
            system = entry["system"]?.string.map {
                Canonical(url: $0, version: version == "*" ? nil : version)
            }
            listed = entry["concept"]?.array?.filter { $0["code"]?.string != nil }
            listings = Dictionary((listed ?? []).map { ($0.text ?? "", $0) }) { first, _ in first }
            filters = entry.items("filter").map(ConceptFilter.init)
            imports = entry.items("valueSet").compactMap(\.string)
        }

        mutating func list(_ code: String) {
            guard listings[code] == nil else { return }
            let listing: JSONValue = ["code": .string(code)]
            listings[code] = listing
            listed?.append(listing)
        }
    }

    let resource: JSONValue
    let includes: [Rule]
    let excludes: [Rule]
    let excludesInactive: Bool
    /// The parameters that the value set gives to its own evaluation.
    let parameters: [(name: String, value: JSONValue)]
    /// Whether a URL defines it, and no resource.
    private(set) var isImplicit: Bool = false

    /// The URL and version, for messages.
    var label: String {
        resource["url"] != nil
            ? Canonical(of: resource).description : resource["id"]?.string ?? "(without a URL)"
    }

    package init(_ resource: JSONValue) {
        self.resource = resource
        let compose: JSONValue = resource["compose"] ?? .null
        includes = compose.items("include").map(Rule.init)
        excludes = compose.items("exclude").map(Rule.init)
        excludesInactive = compose["inactive"] == false
        let properties: [JSONValue] =
            compose.items("property")
            + compose.extensions("-ValueSet.compose.property").compactMap(\.valueText.json)
        let stated: [(name: String, value: JSONValue)] =
            compose.extensions("/valueset-expansion-parameter").compactMap { entry in
                guard let name = entry.extensionText("name") else { return nil }
                return entry.extensionText("value").map { (name, .string($0)) }
            }
        parameters = stated + properties.map { ("property", $0) }
    }

    /// An include of the codes of a system that pass one filter, if there is one.
    static func rule(_ system: Canonical, filter: (String, String, String)?) -> JSONValue {
        let filters: JSONValue? = filter.map {
            [["property": .string($0.0), "op": .string($0.1), "value": .string($0.2)]]
        }
        return .compact([
            "system": .string(system.url), "version": system.version.json, "filter": filters,
        ])
    }

    init(url: String, rules: [JSONValue]) {
        self.init([
            "resourceType": "ValueSet", "url": .string(url), "status": "active",
            "compose": ["include": .array(rules)],
        ])
        isImplicit = true
    }

    /// Reads a URL with `?fhir_vs` (R4 "Using SNOMED CT with FHIR", "Implicit Value Sets").
    init?(implicit reference: Canonical) {
        guard let (system, form) = reference.implicitParts("fhir_vs") else { return nil }
        let argument: String = String(form.drop { $0 != "/" }.dropFirst())
        let filter: (String, String, String)?
        switch form.prefix(while: { $0 != "/" }) {
        case "": filter = nil
        case "isa": filter = ("concept", "is-a", argument)
        case "ecl": filter = ("constraint", "=", Self.percentDecoded(argument))
        case "refset" where form == "refset": filter = ("refset", "exists", "true")
        case "refset": filter = ("concept", "in", "^" + argument)
        default: return nil
        }
        self.init(url: reference.url, rules: [Self.rule(system, filter: filter)])
    }

    /// Clients differ in whether they encode the ECL. Only in encoded ECL is `+` a space.
    private static func percentDecoded(_ text: String) -> String {
        guard text.contains("%"), !text.contains(" ") else { return text }
        var (rest, bytes): (ArraySlice<UInt8>, [UInt8]) = (Array(text.utf8)[...], [])
        while let byte = rest.popFirst() {
            if byte == UInt8(ascii: "%"), rest.count >= 2,
                let coded = UInt8(String(decoding: rest.prefix(2), as: UTF8.self), radix: 16)
            {
                bytes.append(coded)
                rest = rest.dropFirst(2)
            } else {
                bytes.append(byte == UInt8(ascii: "+") ? 0x20 : byte)
            }
        }
        return String(decoding: bytes, as: UTF8.self)
    }
}
