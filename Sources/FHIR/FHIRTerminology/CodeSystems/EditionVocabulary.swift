import JSON
import SNOMED

/// SNOMED CT or dm+d in a release (R4 "Using SNOMED CT with FHIR").
struct EditionVocabulary: Vocabulary {
    /// The identifier scheme of the LOINC Extension.
    static let loincScheme: UInt64 = 30_051_010_000_102
    static let loinc: String = "http://loinc.org"

    let edition: Edition
    let about: About
    private let constraints: DefinitionCache<ConceptConstraint>

    /// Returns nil if the edition is not of the version. RF2 does not say whether an edition is
    /// published, so it takes the URI of an unpublished one (`xsct`) if `version` has that form.
    init?(_ edition: Edition, version: String?, cache: ReleaseCache) {
        var own: String = edition.version
        if let version {
            guard Canonical.version(own, fits: version) else { return nil }
            if version.hasPrefix(Canonical.unpublishedSNOMED) {
                own = Canonical.unpublishedSNOMED + own.dropFirst(edition.system.rawValue.count)
            }
        }
        let isSNOMED: Bool = edition.system == .snomed
        (self.edition, constraints) = (edition, cache.constraints)
        about = About(
            canonical: Canonical(url: edition.system.rawValue, version: own),
            name: isSNOMED ? "SNOMED CT" : "dm+d", language: "en",
            conceptCount: edition.conceptCount,
            openness: isSNOMED ? "has a grammar and so has infinite members" : nil)
    }

    var identity: ObjectIdentifier { ObjectIdentifier(edition) }
    var all: ConceptSet { edition.allConcepts }
    var active: ConceptSet { edition.activeConcepts }
    var abstract: ConceptSet { ConceptSet() }

    func concept(_ code: String) -> Concept? { edition.concept(code: code) }
    func code(of concept: Concept) -> String { edition.code(of: concept) }
    func parents(of concept: Concept) -> [Concept] { edition.parents(of: concept) }
    func children(of concept: Concept) -> [Concept] { edition.children(of: concept) }
    func element(of concept: Concept) -> JSONValue? { nil }

    func unlistedTerm(_ code: String, charge: Charge) throws -> Term? {
        guard edition.system == .snomed, code.utf8.contains(where: ":+|".utf8.contains) else {
            return nil
        }
        try charge(code.utf8.count)
        let expression: ConceptExpression = try ConceptExpression(code, in: edition)
        return expression.concept.map(Term.concept) ?? .expression(expression, edition)
    }

    func subsumes(_ ancestor: Concept, _ concept: Concept, charge: Charge) -> Bool {
        edition.subsumes(ancestor, concept)
    }

    func descendants(of concept: Concept, charge: Charge) -> ConceptSet {
        edition.descendants(of: concept, includingSelf: true)
    }

    func display(of concept: Concept, in language: String?) -> Designation? {
        var term: String?
        if let language, !Languages.matches("en", language), dialects(of: language).isEmpty {
            let names: [Description] = edition.descriptions(of: concept).filter {
                $0.isActive && $0.type == SCTID.synonym && Languages.matches($0.language, language)
            }
            let preferred: Description? = names.first {
                $0.acceptabilities.contains { $0.acceptability == SCTID.preferred }
            }
            term = (preferred ?? names.first)?.term
        } else {
            term = edition.preferredTerm(of: concept, dialects: language.map(dialects) ?? [])
        }
        return term.map { Designation(value: $0, language: language ?? "en", isDisplay: true) }
    }

    /// The language reference sets of a tag such as `en-us` or `en-x-sctlang-90000000-00005080-04`.
    private func dialects(of tag: String) -> [UInt64] {
        let subtags: [Substring] = tag.split(separator: "-")
        if let at = subtags.firstIndex(of: "sctlang") {
            return UInt64(subtags[(at + 1)...].joined()).map { [$0] } ?? []
        }
        return switch tag {
        case "en-gb": edition.defaultDialects.filter(SCTID.nhsDialects.contains) + [SCTID.gbEnglish]
        case "en-us": [SCTID.usEnglish]
        default: []
        }
    }

    func designations(of concept: Concept) -> [Designation] {
        edition.descriptions(of: concept).filter { $0.type != SCTID.definition }.map {
            let use: JSONValue = [
                "system": .string(Edition.System.snomed.rawValue), "code": .string(String($0.type)),
                "display": $0.type == SCTID.synonym ? "Synonym" : "Fully specified name",
            ]
            return Designation(
                value: $0.term, language: $0.language, use: use, isInactive: !$0.isActive,
                isPreferred: $0.acceptabilities.contains { $0.acceptability == SCTID.preferred })
        }
    }

    // MARK: Filters

    func condition(for filter: ConceptFilter, followsHistory: Bool, charge: Charge) throws
        -> Condition?
    {
        switch (filter.property, filter.operation) {
        case ("constraint", "="), ("expression", "="):
            return try constraint(filter.value, followsHistory, charge: charge)
        case ("expressions", "="): return .expressions(areAllowed: filter.value == "true")
        case ("concept", "in"), ("code", "in"):
            return try membership(filter.values, followsHistory, charge)
        case ("concept", "not-in"), ("code", "not-in"):
            return .not(try membership(filter.values, false, charge))
        case ("refset", "exists"):
            let sets: [Concept] = edition.referenceSets.compactMap { edition.concept(id: $0.id) }
            return .among(Set(sets)).negated(if: filter.value == "false")
        case (let name, "exists") where name.hasPrefix("mapped:"):
            let id: UInt64? = UInt64(name.dropFirst("mapped:".count))
            return (edition.identifierSchemes + edition.referenceSets).first { $0.id == id }
                .map {
                    Condition.among([], referenceSets: [$0]).negated(if: filter.value == "false")
                }
        case (let name, "=") where SCTID.parse(name.utf8) != nil:
            let isConcept: Bool = concept(filter.value) != nil
            return isConcept
                ? try constraint("*:\(name)=\(filter.value)", false, charge: charge) : nil
        default: return nil
        }
    }

    private func constraint(_ text: String, _ followsHistory: Bool, charge: Charge) throws
        -> Condition?
    {
        do {
            let key = Canonical(url: text, version: "\(edition.system) \(followsHistory)")
            return try constraints.value(for: key) {
                try charge(text.utf8.count)
                return try ConceptConstraint(
                    text, in: edition, followsHistory: followsHistory, charge: charge)
            }.map(Condition.constraint)
        } catch let error as LanguageError {
            throw TerminologyError(
                .invalid, "vs-invalid", "The ECL '\(text.prefix(500))' is not valid: \(error)")
        }
    }

    /// Each code stands for the members of its reference set, or else for itself. UK Core writes
    /// `^` before a reference set.
    private func membership(_ codes: [String], _ followsHistory: Bool, _ charge: Charge) throws
        -> Condition
    {
        var (sets, others): ([ReferenceSet], Set<Concept>) = ([], [])
        let allSets: Concept? = edition.concept(id: 900_000_000_000_455_006)
        for code in codes.distinct {
            let id: String = String(code.drop { $0 == "^" || $0 == " " })
            let set: ReferenceSet? = UInt64(id).flatMap(edition.referenceSet)
            if let set, !set.refersToDescriptions || !set.members.isEmpty {
                sets.append(set)
                continue
            }
            guard let concept = concept(id) else {
                throw TerminologyError.unknownCode(id, in: about.canonical)
            }
            if set != nil || code.hasPrefix("^")
                || allSets.map({ edition.subsumes($0, concept) }) == true
            {
                throw TerminologyError(
                    .invalid, "vs-invalid",
                    "\(code) is not a reference set of concepts in \(about.canonical).")
            }
            others.formUnion(
                try widening([concept], followsHistory: followsHistory, charge: charge))
        }
        return .among(others, referenceSets: sets)
    }

    // MARK: Properties

    func hasProperty(_ code: String) -> Bool {
        ["moduleId", "effectiveTime", "sufficientlyDefined", "semanticTag", "loinc"].contains(code)
            || concept(code) != nil
    }

    func properties(of term: Term, wanted: (String) -> Bool, charge: Charge) throws -> [Property] {
        var found: [Property] = []
        func add(_ code: String, _ type: String, _ value: @autoclosure () throws -> JSONValue?)
            rethrows
        {
            guard wanted(code), let value = try value() else { return }
            found.append(Property(code: code, type: type, value: value))
        }
        func name(_ concept: Concept) -> String? { edition.preferredTerm(of: concept) }
        let expression: ConceptExpression
        switch term {
        case .concept(let concept): expression = ConceptExpression(concept)
        case .expression(let given, _): expression = given
        case .reserved: return []
        }
        let attributes: [(Concept, Refinement.Value)] =
            expression.focus.flatMap(edition.attributes(of:)).map { ($0.type, .plain($0.value)) }
            + expression.attributes.map { ($0.type, $0.value) }
        try charge(attributes.count)
        for (type, value) in attributes where wanted(code(of: type)) {
            var property = Property(
                code: code(of: type), type: "valueCode", value: .string(value.text(in: edition)),
                codeDisplay: name(type))
            switch value {
            case .nested: property.valueDisplay = value.text(in: edition, term: name)
            case .plain(.concept(let concept)): property.valueDisplay = name(concept)
            case .plain(.string(let text)):
                (property.type, property.value) = ("valueString", .string(text))
            case .plain(.boolean(let flag)):
                (property.type, property.value) = ("valueBoolean", .bool(flag))
            case .plain(.number(let digits)):
                let isInteger: Bool = Int32(digits) != nil && takesIntegers(type)
                property.type = isInteger ? "valueInteger" : "valueDecimal"
                property.value = .number(String(digits.drop { $0 == "+" }))
            }
            if !found.contains(property) { found.append(property) }
        }
        guard edition.system == .snomed else { return found }
        for (code, term) in [("normalForm", name), ("normalFormTerse", { _ in nil })] {
            try add(
                code, "valueString",
                .string(
                    expression.normalForm(in: edition, charge: charge).text(in: edition, term: term)
                ))
        }
        guard expression.focus.count == 1, let concept = expression.focus.first else {
            return found
        }
        func description(_ type: UInt64) -> String? {
            edition.descriptions(of: concept).first { $0.isActive && $0.type == type }?.term
        }
        let date: Int = edition.effectiveTime(of: concept)
        func twoDigits(_ number: Int) -> Substring { String(100 + number % 100).dropFirst() }
        add(
            "effectiveTime", "valueDateTime",
            date == 0 ? nil : .string("\(date / 10000)-\(twoDigits(date / 100))-\(twoDigits(date))")
        )
        if wanted("moduleId") {
            let module: UInt64 = edition.module(of: concept)
            found.append(
                Property(
                    code: "moduleId", type: "valueCode", value: .string(String(module)),
                    valueDisplay: edition.concept(id: module).flatMap(name)))
        }
        add(
            "sufficientlyDefined", "valueBoolean",
            .bool(edition.definitionStatus(of: concept) == SCTID.defined))
        add("definition", "valueString", description(SCTID.definition).json)
        add(
            "semanticTag", "valueString",
            description(SCTID.fullySpecifiedName).flatMap { term in
                term.lastIndex(of: "(").map { .string(String(term[$0...].dropFirst().dropLast())) }
            })
        for (scheme, code) in edition.alternateIdentifiers(of: concept)
        where scheme == Self.loincScheme {
            add("loinc", "valueCoding", ["system": .string(Self.loinc), "code": .string(code)])
        }
        return found
    }

    /// Reads the attribute's range in the concept model.
    private func takesIntegers(_ attribute: Concept) -> Bool {
        guard let ranges = edition.referenceSet(id: 723_562_003), !ranges.fields.isEmpty else {
            return false
        }
        return ranges.members(referringTo: attribute).contains {
            if case .string(let range) = $0[0] {
                $0.isActive && range.hasPrefix("int")
            } else {
                false
            }
        }
    }
}
