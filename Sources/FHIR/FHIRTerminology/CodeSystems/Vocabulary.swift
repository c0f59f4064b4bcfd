import JSON
import SNOMED

/// One version of a code system: a CodeSystem resource, or an edition of a release.
protocol Vocabulary: Sendable {
    var about: About { get }
    /// Concepts' numbers mean the same in vocabularies with the same identity.
    var identity: ObjectIdentifier { get }
    var all: ConceptSet { get }
    var active: ConceptSet { get }
    var abstract: ConceptSet { get }

    func concept(_ code: String) -> Concept?
    /// Reads a code that is no concept's. Throws `LanguageError` for a faulty expression.
    func unlistedTerm(_ code: String, charge: Charge) throws -> Term?
    func code(of concept: Concept) -> String
    func parents(of concept: Concept) -> [Concept]
    func children(of concept: Concept) -> [Concept]
    func subsumes(_ ancestor: Concept, _ concept: Concept, charge: Charge) throws -> Bool
    /// The result includes the concept.
    func descendants(of concept: Concept, charge: Charge) throws -> ConceptSet

    /// The best display in a language, or the default one for nil.
    func display(of concept: Concept, in language: String?) -> Designation?
    func designations(of concept: Concept) -> [Designation]
    /// The concept's element in a CodeSystem resource.
    func element(of concept: Concept) -> JSONValue?
    /// The properties other than `parent`, `child`, `inactive` and `notSelectable`.
    func properties(of term: Term, wanted: (String) -> Bool, charge: Charge) throws -> [Property]
    func hasProperty(_ code: String) -> Bool
    /// Returns nil for a filter that has no meaning of its own in this code system.
    func condition(for filter: ConceptFilter, followsHistory: Bool, charge: Charge) throws
        -> Condition?
}

extension Vocabulary {
    func term(_ code: String, charge: Charge) throws -> Term? {
        try concept(code).map(Term.concept) ?? unlistedTerm(code, charge: charge)
    }

    /// The concept and all that are reached from it.
    func closure(of concept: Concept, along next: (Concept) -> [Concept], charge: Charge) throws
        -> Set<Concept>
    {
        var found: Set<Concept> = [concept]
        var pending: [Concept] = [concept]
        var steps: Int = 1
        while let concept = pending.popLast() {
            for other in next(concept) {
                steps += 1
                if found.insert(other).inserted { pending.append(other) }
            }
        }
        try charge(steps)
        return found
    }

    /// Returns the concepts, and with `followsHistory` the successors of the retired ones too.
    func widening(_ concepts: [Concept], followsHistory: Bool, charge: Charge) throws -> [Concept] {
        guard followsHistory, let edition = (self as? EditionVocabulary)?.edition else {
            return concepts
        }
        var found: Set<Concept> = []
        for concept in concepts {
            found.formUnion(try closure(of: concept, along: edition.successors, charge: charge))
        }
        return found.sorted()
    }

    /// The cost of one operation on sets of concepts.
    var setSteps: Int { 1 + about.conceptCount / 512 }
}

/// What a vocabulary says of itself.
struct About: Sendable {
    var canonical: Canonical
    var name: String?
    var language: String?
    var content: String = "complete"
    var hierarchyMeaning: String = "is-a"
    var needsVersion: Bool = false
    var conceptCount: Int = 0
    var standing: [String] = []
    /// Why the system has more codes than its concepts, if it has.
    var openness: String?

    /// False for a fragment or an example: a code that is not listed may still exist.
    var isComplete: Bool { content == "complete" }

    /// The reasons to warn of a use of a resource: `draft`, `experimental`, `withdrawn` and so on.
    static func standing(of resource: JSONValue) -> [String] {
        let status: String? = resource["status"]?.string
        return [
            resource.retirement ?? (status == "retired" || status == "draft" ? status : nil),
            resource["experimental"] == true ? "experimental" : nil,
        ].compactMap { $0 }
    }
}

/// What a valid code stands for.
enum Term: Sendable {
    case concept(Concept)
    case expression(ConceptExpression, Edition)
    /// A code in a space that the system reserves for its users, with the space's default display.
    case reserved(String?)

    var concept: Concept? { if case .concept(let concept) = self { concept } else { nil } }
}

/// A text that names a concept.
struct Designation: Equatable, Sendable {
    static let preferredUse: JSONValue = [
        "system": "http://terminology.hl7.org/CodeSystem/hl7TermMaintInfra",
        "code": "preferredForLanguage",
    ]

    var value: String
    var language: String?
    var use: JSONValue?
    /// Whether this is the element `display`.
    var isDisplay: Bool = false
    var isInactive: Bool = false
    /// False for a description that no dialect prefers.
    var isPreferred: Bool = true
    var extensions: [JSONValue] = []
    /// The supplement that adds it.
    var source: Canonical?

    /// Reads the display and the designations of a concept's element.
    static func all(of element: JSONValue, language: String?, source: Canonical? = nil)
        -> [Designation]
    {
        let display: Designation? = element["display"]?.string.map {
            Designation(
                value: $0, language: language, use: preferredUse, isDisplay: true, source: source)
        }
        let others: [Designation] = element.items("designation").compactMap { entry in
            guard let value = entry["value"]?.string else { return nil }
            return Designation(
                value: value, language: entry["language"]?.string ?? language, use: entry["use"],
                isInactive: entry.retirement != nil,
                extensions: entry.extensions("-standards-status") + entry.extensions("-sctdescid"),
                source: source)
        }
        return (display.map { [$0] } ?? []) + others
    }

    /// Chooses the closest language, and then a text for general use. English is the default.
    static func best(of all: [Designation], in language: String) -> Designation? {
        func rank(_ one: Designation) -> Int {
            let isGeneral: Bool = ["preferredForLanguage", "display", nil].contains(one.use?.text)
            return (one.language?.lowercased() == language ? 0 : 1) + (isGeneral ? 0 : 2)
        }
        return all.filter { !$0.isInactive && Languages.matches($0.language ?? "en", language) }
            .min { rank($0) < rank($1) }
    }
}

/// One value of a concept's property.
struct Property: Equatable, Sendable {
    static let standard: String = "http://hl7.org/fhir/concept-properties#"
    /// The cost of putting one into a response.
    static let steps: Int = 100

    var code: String
    /// The name of the member for `value[x]`.
    var type: String
    var value: JSONValue
    var uri: String?
    /// The displays of the property and of its value, if they are concepts.
    var codeDisplay: String?
    var valueDisplay: String?
}

extension Property {
    /// One of the properties that FHIR defines for all code systems.
    init(standard code: String, _ type: String, _ value: JSONValue, display: String? = nil) {
        self.init(
            code: code, type: type, value: value, uri: Self.standard + code, valueDisplay: display)
    }
}
