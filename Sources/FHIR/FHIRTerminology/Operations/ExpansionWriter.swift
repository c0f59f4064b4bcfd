import JSON
import SNOMED

/// Writes the entries of an expansion. Properties are elements of R5, so they are extensions here.
struct ExpansionWriter {
    /// The extensions of a concept that are copied.
    private static let copied: [String] = [
        "/rendering-style", "/rendering-xhtml", "/valueset-deprecated",
        "/valueset-concept-definition",
    ]
    /// The extensions of a concept that become properties.
    private static let promoted: [(suffix: String, code: String, type: String, name: String)] = [
        ("-conceptOrder", "order", "valueDecimal", "order"),
        ("-label", "label", "valueString", "label"),
        ("/itemWeight", "weight", "valueDecimal", "itemWeight"),
    ]

    let languages: Languages
    private let properties: Set<String>
    /// The uses and languages of the designations to write. All are written if this is empty.
    private let designations: [String]?
    /// The systems of which several versions are used.
    private let versioned: Set<String>
    /// The declarations of the properties that were written.
    private(set) var declarations: [JSONValue] = []
    private var declared: Set<String> = []

    init(_ parameters: OperationParameters, clauses: [Composition.Clause], languages: Languages)
        throws
    {
        self.languages = languages
        properties = Set(try parameters.strings("property"))
        let named: [String] = try parameters.strings("designation")
        designations = try parameters.flag("includeDesignations") ?? !named.isEmpty ? named : nil
        let used: [Canonical] = clauses.compactMap(\.lexicon?.about.canonical).distinct
        versioned = Set(Dictionary(grouping: used, by: \.url).filter { $0.value.count > 1 }.keys)
    }

    mutating func entry(_ member: Member, charge: Charge) throws -> JSONValue {
        let display: Designation? = member.display(in: languages)
        let elements: [JSONValue] = member.elements
        var extensions: [JSONValue] = member.listing?.extensions("-standards-status") ?? []
        var found: [Property] = []
        if !properties.isEmpty {
            let all: Bool = properties.contains("*")
            found = try member.properties(
                wanted: { properties.contains($0) || all && !$0.hasPrefix("normalForm") },
                charge: charge)
            extensions += member.listing?.extensions("-ValueSet.expansion.contains.property") ?? []
        }
        if elements.contains(where: { $0["extension"] != nil }) {
            func first(_ name: String) -> JSONValue? {
                elements.flatMap { $0.extensions(name) }.first
            }
            extensions += Self.copied.compactMap(first)
            for (suffix, code, type, name) in Self.promoted {
                guard let value = first(suffix)?.choice("value")?.value else { continue }
                found.append(
                    Property(code: code, type: type, value: value, uri: Property.standard + name))
            }
        }
        if member.term != nil, let status = member.status,
            !found.contains(where: { $0.code == "status" })
        {
            found.append(Property(standard: "status", "valueCode", .string(status)))
        }
        for property in found { extensions.append(write(property)) }
        return .compact([
            "extension": .array(extensions), "system": .string(member.system),
            "abstract": member.isAbstract ? .bool(true) : nil,
            "inactive": member.isInactive ? .bool(true) : nil,
            "version": versioned.contains(member.system)
                ? member.lexicon?.about.canonical.version.json : member.listing?["version"],
            "code": .string(member.normalCode), "display": (display?.value).json,
            "designation": .array(designations == nil ? [] : others(of: member, than: display)),
        ])
    }

    private mutating func write(_ property: Property) -> JSONValue {
        let code: JSONValue = ["url": "code", "valueCode": .string(property.code)]
        let url: String = JSONValue.r5Element + "ValueSet.expansion."
        if declared.insert(property.code).inserted {
            let uri: [JSONValue] =
                property.uri.map { [["url": "uri", "valueUri": .string($0)]] } ?? []
            declarations.append([
                "extension": .array([code] + uri), "url": .string(url + "property"),
            ])
        }
        return [
            "extension": [code, ["url": "value", property.type: property.value]],
            "url": .string(url + "contains.property"),
        ]
    }

    private func others(of member: Member, than display: Designation?) -> [JSONValue] {
        let isEdition: Bool = member.lexicon?.vocabulary is EditionVocabulary
        return member.designations.filter { one in
            if one == display || one.isDisplay && one.value == display?.value { return false }
            // An edition has many synonyms, so they are written only if their use or language is named.
            if isEdition, one.isInactive || !one.isPreferred && designations == [] { return false }
            let tokens: [String?] = [
                one.language, one.language.map { "urn:ietf:bcp:47|" + $0 }, one.use?.text,
                one.use.map { "\($0["system"]?.string ?? "")|\($0.text ?? "")" },
            ]
            return designations.map { $0.isEmpty || $0.contains { tokens.contains($0) } } == true
        }.map {
            .compact([
                "extension": .array($0.extensions), "language": $0.language.json, "use": $0.use,
                "value": .string($0.value),
            ])
        }
    }
}
