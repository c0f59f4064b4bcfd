import JSON

/// A code of a value set.
package struct ValueSetMember: Equatable, Sendable {
    package var system: String
    package var code: String
    package var display: String?
    package var isAbstract = false
    package var isInactive = false
    /// `designation` elements, as written.
    package var designations: [JSONValue] = []

    struct Key: Hashable {
        let system: String
        let code: String
    }

    var key: Key { Key(system: system, code: code) }
}

extension ValueSetMember {
    /// - Parameter listed: the entry in the value set, whose display overrides the code system's.
    init(system: String, concept: CodeSystem.Concept, listed: ValueSetMember? = nil) {
        self.init(
            system: system, code: concept.code, display: listed?.display ?? concept.display,
            isAbstract: concept.isAbstract, isInactive: concept.isInactive,
            designations: (listed?.designations ?? []) + concept.designations)
    }

    /// Reads an entry of `compose.include.concept` or `expansion.contains`.
    fileprivate init?(_ entry: JSONValue, system: String?) {
        guard let system, let code = entry["code"]?.string else { return nil }
        self.init(
            system: system, code: code, display: entry["display"]?.string,
            isAbstract: entry["abstract"] == true, isInactive: entry["inactive"] == true,
            designations: entry.items("designation"))
    }
}

/// A ValueSet resource, parsed for expansion and membership tests.
package struct ValueSet: Sendable {
    /// Explicitly listed codes.
    struct List {
        let members: [ValueSetMember]
        let byCode: [String: [ValueSetMember]]

        init(_ members: [ValueSetMember]) {
            self.members = members
            byCode = Dictionary(grouping: members) { $0.code }
        }
    }

    /// An `include` or `exclude`. A code matches if it meets all parts of the rule.
    struct Rule {
        let system: Canonical?
        let listed: List?
        let filters: [ConceptFilter]
        let imports: [String]

        init(_ entry: JSONValue) {
            let url = entry["system"]?.string
            let version = entry["version"]?.string
            system = url.map { Canonical(url: $0, version: version == "*" ? nil : version) }
            listed = entry["concept"]?.array.map {
                List($0.compactMap { ValueSetMember($0, system: url) })
            }
            filters = entry.items("filter").map(ConceptFilter.init)
            imports = entry.items("valueSet").compactMap { $0.string }
        }
    }

    package let resource: JSONValue
    let includes: [Rule]
    let excludes: [Rule]
    let excludesInactive: Bool
    /// The expansion that the resource already has.
    let expansion: List?
    /// False if that expansion is one page, or is marked as cut short.
    let isExpansionComplete: Bool
    /// The versions of code systems from which that expansion says that it was made.
    let expandedFrom: Set<Canonical>

    /// The URL, for messages.
    var label: String { resource["url"]?.string ?? resource["id"]?.string ?? "(without a URL)" }

    package init(_ resource: JSONValue) {
        self.resource = resource
        let compose = resource["compose"] ?? .null
        includes = compose.items("include").map(Rule.init)
        excludes = compose.items("exclude").map(Rule.init)
        excludesInactive = compose["inactive"] == false

        let stored = resource["expansion"] ?? .null
        var members: [ValueSetMember] = []
        var versions: Set<Canonical> = []
        for entry in stored.items("parameter")
        where ["version", "used-codesystem"].contains(entry["name"]?.string ?? "") {
            if let text = entry.choice("value")?.value.string { versions.insert(Canonical(text)) }
        }
        var pending = Array(stored.items("contains").reversed())
        while let entry = pending.popLast() {
            if let member = ValueSetMember(entry, system: entry["system"]?.string) {
                members.append(member)
                if let version = entry["version"]?.string {
                    versions.insert(Canonical(url: member.system, version: version))
                }
            }
            pending += entry.items("contains").reversed()
        }
        expandedFrom = versions
        // An expansion with neither codes nor a total says nothing about the contents.
        expansion = members.isEmpty && stored["total"] != 0 ? nil : List(members)
        var total = members.count
        if case .number(let text) = stored["total"] { total = Int(text) ?? .max }
        let isMarked = stored.items("extension").contains { entry in
            let url = entry["url"]?.string ?? ""
            return entry["valueBoolean"] == true
                && (url.hasSuffix("/valueset-unclosed") || url.hasSuffix("/valueset-toocostly"))
        }
        isExpansionComplete = total <= members.count && (stored["offset"] ?? 0) == 0 && !isMarked
    }
}

/// Follows the imports of one request, within `TerminologyLimits`.
struct ImportTrail {
    private var open: [String] = []
    private var count = 0

    /// Finds an imported value set. Call `leave` when it has been processed.
    mutating func enter(
        _ reference: String, from importer: ValueSet, in terminology: Terminology
    ) throws -> ValueSet {
        let isLocal = reference.hasPrefix("#")
        let name = isLocal ? importer.label + reference : reference
        guard !open.contains(name) else {
            throw TerminologyError(.invalid, "ValueSet \(name) imports itself.")
        }
        count += 1
        guard open.count < TerminologyLimits.importDepthMax, count <= TerminologyLimits.importsMax
        else {
            throw TerminologyError(
                .tooCostly,
                "ValueSet \(importer.label) exceeds the limit of \(TerminologyLimits.importsMax) "
                    + "imports or \(TerminologyLimits.importDepthMax) levels of imports.")
        }
        let found =
            isLocal
            ? importer.resource.items("contained")
                .first { $0["id"]?.string == String(reference.dropFirst()) }.map(ValueSet.init)
            : try terminology.valueSet(Canonical(reference))
        guard let found = found ?? terminology.contained.valueSets[Canonical(reference)] else {
            throw TerminologyError.notLoaded("ValueSet", Canonical(name))
        }
        open.append(name)
        return found
    }

    mutating func leave() { open.removeLast() }
}
