import FHIRPath
import JSON
import SNOMED

/// A `compose.include.filter` (R4 value set `filter-operator`, with R5's additions).
struct ConceptFilter: Sendable {
    let property: String
    let operation: String
    let value: String
    private let unknownModifier: String?

    init(_ entry: JSONValue) {
        let modifiers: [JSONValue] = entry.items("modifierExtension")
        func isOperator(_ entry: JSONValue) -> Bool {
            entry["url"] == .string(JSONValue.r5Element + "ValueSet.compose.include.filter.op")
        }
        let extensions: [JSONValue] =
            modifiers + entry.items("extension") + (entry["_op"]?.items("extension") ?? [])
        property = entry["property"]?.string ?? ""
        operation = extensions.first(where: isOperator)?.valueText ?? entry["op"]?.string ?? ""
        value = entry["value"]?.string ?? ""
        unknownModifier = modifiers.first { !isOperator($0) }.map { $0["url"]?.string ?? "" }
    }

    /// The items of a list for `in` and `not-in`.
    var values: [String] {
        value.split(separator: ",").map { (item: Substring) -> String in
            var code: Substring = item.drop { $0.isWhitespace }
            while code.last?.isWhitespace == true { code.removeLast() }
            return String(code)
        }
    }

    private var isOnCode: Bool { property == "concept" || property == "code" }

    /// Whether it may select concepts for what they lack. A term in a constraint can make it true in vain.
    var mayNegate: Bool {
        guard property == "constraint" || property == "expression" else {
            return ["is-not-a", "not-in"].contains(operation)
                || operation == "exists" && value == "false"
        }
        let text: String = value.lowercased().filter { !$0.isWhitespace }
        return ["minus", "[0"].contains { text.contains($0) }
    }

    /// - Parameter followsHistory: lets a retired code stand for its successors too, unless the filter excludes it.
    func conditions(in lexicon: Lexicon, followsHistory: Bool, charge: Charge) throws -> [Condition]
    {
        let vocabulary: any Vocabulary = lexicon.vocabulary
        try charge(1 + value.utf8.count / 16)
        func fault(_ kind: TerminologyError.Kind, _ cause: String) -> TerminologyError {
            TerminologyError(
                kind, "vs-invalid",
                "The filter '\(property) \(operation) \(value.prefix(500))' on "
                    + "\(vocabulary.about.canonical.url) \(cause).")
        }
        if let unknownModifier {
            throw fault(.businessRule, "has the unknown modifier extension \(unknownModifier)")
        }
        guard !value.isEmpty else { throw fault(.invalid, "has no value") }
        if operation == "exists", Bool(value) == nil {
            throw fault(.invalid, "takes only true or false")
        }
        if let own = try vocabulary.condition(
            for: self, followsHistory: followsHistory, charge: charge)
        {
            return [own]
        }
        func root() throws(TerminologyError) -> Concept {
            if let concept = vocabulary.concept(value) { return concept }
            throw .unknownCode(value, in: vocabulary.about.canonical)
        }
        func roots() throws -> [Concept] {
            try vocabulary.widening([root()], followsHistory: followsHistory, charge: charge)
        }
        switch (isOnCode ? "concept" : property, operation) {
        case ("concept", "is-a"): return [.below(try roots())]
        case ("concept", "is-not-a"): return [.not(.below([try root()]))]
        case ("concept", "generalizes"): return [.above(try roots())]
        case ("concept", "descendent-of"), ("concept", "descendent-leaf"):
            let all: [Concept] = try roots()
            // One successor can be a descendant of another.
            var tops: Set<Concept> = Set(all)
            for upper in all {
                for lower in all where lower != upper {
                    if try vocabulary.subsumes(upper, lower, charge: charge) { tops.remove(lower) }
                }
            }
            let below: [Condition] = [.below(all), .not(.among(tops))]
            if operation == "descendent-of" { return below }
            return below + [Condition.test { one, _ in vocabulary.children(of: one).isEmpty }]
        case ("concept", "child-of"), ("parent", "="): return [.children(of: try roots())]
        case ("concept", "="), ("concept", "in"), ("concept", "not-in"):
            let codes: [String] = operation == "=" ? [value] : values
            let named: [Concept] = try vocabulary.widening(
                codes.compactMap(vocabulary.concept),
                followsHistory: followsHistory && operation != "not-in", charge: charge)
            return [Condition.among(Set(named)).negated(if: operation == "not-in")]
        case ("inactive", "=") where Bool(value) != nil:
            return [Condition.active.negated(if: value == "true")]
        default: break
        }
        guard let read = reader(in: lexicon) else { throw fault(.notSupported, "is not supported") }
        switch operation {
        case "=", "in", "not-in":
            let wanted: Set<String> = Set(operation == "=" ? [value] : values)
            return [.test { try wanted.isDisjoint(with: read($0, $1)) == (operation == "not-in") }]
        case "exists": return [.test { try read($0, $1).isEmpty == (value == "false") }]
        case "regex":
            let pattern: RegularExpression
            do { pattern = try RegularExpression(value) } catch {
                throw fault(.invalid, "is refused: \(error)")
            }
            try charge(FHIRPathLimits.regexSizeMax / 16)
            return [
                .test { concept, charge in
                    try read(concept, charge).contains { try pattern.matches($0, charge: charge) }
                }
            ]
        default: throw fault(.notSupported, "is not supported")
        }
    }

    /// Returns the function that gives a concept's values, or nil for an unknown property.
    private func reader(in lexicon: Lexicon) -> (@Sendable (Concept, Charge) throws -> [String])? {
        let vocabulary: any Vocabulary = lexicon.vocabulary
        if isOnCode { return { concept, _ in [vocabulary.code(of: concept)] } }
        if property == "display" {
            guard let edition = (vocabulary as? EditionVocabulary)?.edition else {
                return { one, _ in vocabulary.display(of: one, in: nil).map { [$0.value] } ?? [] }
            }
            return { concept, _ in
                edition.descriptions(of: concept)
                    .filter { $0.isActive && $0.type != SCTID.definition }.map(\.term)
            }
        }
        if property == "parent" || property == "child" {
            return { concept, charge in
                let related: [Concept] =
                    property == "parent"
                    ? vocabulary.parents(of: concept) : vocabulary.children(of: concept)
                try charge(related.count)
                return related.map(vocabulary.code)
            }
        }
        if ["inactive", "definition"].contains(property)
            || vocabulary.hasProperty(property)
            || lexicon.supplements.contains(where: { $0.hasProperty(property) })
        {
            return { concept, charge in
                try lexicon.member(concept).properties(wanted: { $0 == property }, charge: charge)
                    .compactMap(\.value.text)
            }
        }
        guard property == "notSelectable" else { return nil }
        return { concept, _ in [String(vocabulary.abstract.contains(concept))] }
    }
}
