import FHIRPath
import JSON
import SNOMED

/// A CodeSystem resource, indexed by code. Its concepts are numbered in document order.
package final class CodeSystem: Vocabulary {
    let about: About
    let all: ConceptSet
    let active: ConceptSet
    let abstract: ConceptSet
    /// The code system that this one supplements.
    let base: Canonical?
    /// Whether this supplement applies although nothing names it.
    let isGlobal: Bool
    private let elements: [JSONValue]
    private let parentLists: [[Concept]]
    private let childLists: [[Concept]]
    private let concepts: [String: Concept]
    /// By lower-case code. Empty if the system is case-sensitive.
    private let foldedConcepts: [String: Concept]
    /// The properties that the resource declares or uses, with their URIs.
    private let propertyURIs: [String: String?]
    private let reservedSpaces: [(pattern: RegularExpression, display: String?)]
    /// Whether a reserved space has no valid pattern, or is beyond the limit of their number.
    private let hasUnreadSpace: Bool

    var identity: ObjectIdentifier { ObjectIdentifier(self) }

    /// Returns nil for a placeholder, which has no codes.
    init?(_ resource: JSONValue) {
        let content: String = resource["content"]?.string ?? "complete"
        guard content != "not-present" else { return nil }
        var uris: [String: String?] = [:]
        // The standard property that each code stands for.
        var meanings: [String: String] = ["subsumedBy": "parent", "abstract": "notSelectable"]
        for entry in resource.items("property") {
            guard let code = entry["code"]?.string else { continue }
            uris.updateValue(entry["uri"]?.string, forKey: code)
            if let uri = entry["uri"]?.string, uri.hasPrefix(Property.standard) {
                meanings[code] = String(uri.dropFirst(Property.standard.count))
            }
        }
        var (elements, concepts): ([JSONValue], [String: Concept]) = ([], [:])
        var folded: [String: Concept] = [:]
        var (inactive, abstract): (ConceptSet, ConceptSet) = (ConceptSet(), ConceptSet())
        var links: [(parent: String, child: String)] = []
        var pending: [(JSONValue, String?)] = resource.items("concept").reversed().map { ($0, nil) }
        // R4 advises accepting any case when `caseSensitive` is absent.
        let ignoresCase: Bool = resource["caseSensitive"] != true
        while let (element, parent) = pending.popLast() {
            guard let code = element["code"]?.string else { continue }
            if let parent { links.append((parent, code)) }
            pending += element.items("concept").reversed().map { ($0, code) }
            let concept: Concept = concepts[code] ?? Concept(number: elements.count)
            if concept.number == elements.count {
                concepts[code] = concept
                if ignoresCase { folded[code.lowercased()] = concept }
                elements.append(element)
            }
            for entry in element.items("property") {
                guard let name = entry["code"]?.string, let value = entry.valueText else {
                    continue
                }
                if uris[name] == nil { uris.updateValue(nil, forKey: name) }
                switch (meanings[name] ?? name, value) {
                case ("parent", _): links.append((value, code))
                case ("child", _): links.append((code, value))
                case ("notSelectable", "true"): abstract.insert(concept)
                // A deprecated concept is still active (R4 "CodeSystem", "Concept Status").
                case ("inactive", "true"), ("status", "retired"), ("status", "inactive"):
                    inactive.insert(concept)
                default: break
                }
            }
        }
        var parents: [[Concept]] = Array(repeating: [], count: elements.count)
        var children: [[Concept]] = parents
        var seen: Set<Int> = []
        for link in links {
            guard let parent = concepts[link.parent], let child = concepts[link.child],
                seen.insert(parent.number * elements.count + child.number).inserted
            else { continue }
            children[parent.number].append(child)
            parents[child.number].append(parent)
        }
        (self.elements, self.concepts, foldedConcepts) = (elements, concepts, folded)
        (parentLists, childLists, propertyURIs) = (parents, children, uris)
        all = ConceptSet(elements.indices.lazy.map(Concept.init))
        (active, self.abstract) = (all.subtracting(inactive), abstract)
        base = content == "supplement" ? resource["supplements"]?.string.map(Canonical.init) : nil
        isGlobal = resource.extensionText("/codesystem-supplement-global") == "true"
        let spaces: [JSONValue] = resource.extensions("/codesystem-reservedCodeSpace")
        reservedSpaces = spaces.prefix(TerminologyLimits.valuesMax).compactMap { space in
            space.extensionText("reservedCodeSpace").flatMap { try? RegularExpression($0) }
                .map { ($0, space.extensionText("default-display")) }
        }
        hasUnreadSpace = reservedSpaces.count < spaces.count
        about = About(
            canonical: Canonical(of: resource), name: resource["name"]?.string,
            language: resource["language"]?.string, content: content,
            hierarchyMeaning: resource["hierarchyMeaning"]?.string ?? "is-a",
            needsVersion: resource["versionNeeded"] == true, conceptCount: elements.count,
            standing: About.standing(of: resource),
            openness: spaces.isEmpty ? nil : "reserves codes for its users")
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

    func concept(_ code: String) -> Concept? {
        concepts[code] ?? (foldedConcepts.isEmpty ? nil : foldedConcepts[code.lowercased()])
    }

    func unlistedTerm(_ code: String, charge: Charge) throws -> Term? {
        for space in reservedSpaces {
            if try space.pattern.matches(code, charge: charge) { return .reserved(space.display) }
        }
        guard hasUnreadSpace else { return nil }
        throw TerminologyError(
            .invalid,
            "The code '\(code.prefix(100))' cannot be judged: CodeSystem \(about.canonical) has a "
                + "reservedCodeSpace that is no valid regular expression, or too many of them.")
    }

    func code(of concept: Concept) -> String { elements[concept.number]["code"]?.string ?? "" }
    func parents(of concept: Concept) -> [Concept] { parentLists[concept.number] }
    func children(of concept: Concept) -> [Concept] { childLists[concept.number] }
    func element(of concept: Concept) -> JSONValue? { elements[concept.number] }
    func hasProperty(_ code: String) -> Bool { propertyURIs[code] != nil }
    func condition(for filter: ConceptFilter, followsHistory: Bool, charge: Charge) -> Condition? {
        nil
    }

    func subsumes(_ ancestor: Concept, _ concept: Concept, charge: Charge) throws -> Bool {
        try closure(of: concept, along: parents, charge: charge).contains(ancestor)
    }

    func descendants(of concept: Concept, charge: Charge) throws -> ConceptSet {
        ConceptSet(try closure(of: concept, along: children, charge: charge))
    }

    func display(of concept: Concept, in language: String?) -> Designation? {
        if let language { return Designation.best(of: designations(of: concept), in: language) }
        return elements[concept.number]["display"]?.string.map {
            Designation(value: $0, language: about.language, isDisplay: true)
        }
    }

    func designations(of concept: Concept) -> [Designation] {
        Designation.all(
            of: elements[concept.number], language: about.language,
            source: base == nil ? nil : about.canonical)
    }

    func properties(of term: Term, wanted: (String) -> Bool, charge: Charge) throws -> [Property] {
        guard let element = term.concept.flatMap(element) else { return [] }
        var found: [Property] = []
        if let definition = element["definition"], wanted("definition") {
            found.append(Property(standard: "definition", "valueString", definition))
        }
        try charge(element.items("property").count)
        for entry in element.items("property") {
            guard let code = entry["code"]?.string, let value = entry.choice("value") else {
                continue
            }
            let uri: String? = propertyURIs[code] ?? nil
            guard wanted(code) || uri.map(wanted) == true else { continue }
            found.append(Property(code: code, type: value.name, value: value.value, uri: uri))
        }
        return found
    }
}

extension RegularExpression {
    func matches(_ text: String, charge: Charge) throws -> Bool {
        var steps: Int = 0
        let result: Bool? = try? matches(text, steps: &steps)
        try charge(steps)
        guard let result else {
            throw TerminologyError(.tooCostly, "A regular expression takes too many steps.")
        }
        return result
    }
}
