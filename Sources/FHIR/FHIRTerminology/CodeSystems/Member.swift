import JSON
import SNOMED

/// A vocabulary with the supplements that a request applies to it.
final class Lexicon: Sendable {
    let vocabulary: any Vocabulary
    let supplements: [CodeSystem]
    let about: About

    init(_ vocabulary: any Vocabulary, supplements: [CodeSystem]) {
        (self.vocabulary, self.supplements, about) = (vocabulary, supplements, vocabulary.about)
    }

    func member(_ concept: Concept) -> Member {
        Member(
            system: about.canonical.url, code: vocabulary.code(of: concept), lexicon: self,
            term: .concept(concept))
    }

    /// The result has no term if the code is not valid.
    func member(_ code: String, charge: Charge) throws -> Member {
        var member = Member(system: about.canonical.url, code: code, lexicon: self)
        do {
            member.term = try vocabulary.term(code, charge: charge)
        } catch let error as LanguageError {
            member.fault = error
        }
        return member
    }
}

/// A code, with all that its code system, the supplements and a value set say of it.
struct Member: Sendable {
    let system: String
    /// As the request or the value set spells it.
    let code: String
    /// This is nil if the code system is not loaded.
    var lexicon: Lexicon?
    var term: Term?
    /// Why the code is no valid expression.
    var fault: LanguageError?
    /// The element of a value set's rule or stored expansion that lists the code.
    var listing: JSONValue?

    var concept: Concept? { term?.concept }

    /// The code as its system spells it.
    var normalCode: String {
        if case .expression(let expression, let edition) = term {
            return expression.text(in: edition)
        }
        return concept.flatMap { lexicon?.vocabulary.code(of: $0) } ?? code
    }

    /// Whether a complete code system lacks the code.
    var isInvalid: Bool { term == nil && lexicon?.about.isComplete == true }

    /// Why an expression breaks the concept model, if it does.
    func modelFault(charge: Charge) throws -> LanguageError? {
        guard case .expression(let expression, let edition) = term else { return nil }
        do { try expression.validate(in: edition, charge: charge) } catch let error as LanguageError
        { return error }
        return nil
    }

    var isInactive: Bool {
        if case .expression(let expression, let edition) = term {
            return !expression.focus.allSatisfy(edition.isActive)
        }
        guard let concept, let lexicon else { return listing?["inactive"] == true }
        return !lexicon.vocabulary.active.contains(concept)
    }

    var isAbstract: Bool {
        guard let concept, let lexicon else { return listing?["abstract"] == true }
        return lexicon.vocabulary.abstract.contains(concept)
    }

    /// The concept's status, unless that is `active`.
    var status: String? {
        let element: JSONValue? = concept.flatMap { lexicon?.vocabulary.element(of: $0) }
        let stated: String? =
            element?.items("property").first { $0["code"] == "status" }?.valueText
            ?? element?.retirement
        return stated != nil && stated != "active" ? stated : isInactive ? "inactive" : nil
    }

    /// The supplements that have the code.
    private var additions: [(system: CodeSystem, concept: Concept)] {
        guard let supplements = lexicon?.supplements, !supplements.isEmpty else { return [] }
        let code: String = normalCode
        return supplements.compactMap { system in system.concept(code).map { (system, $0) } }
    }

    /// The elements that describe the code. The first that states something decides.
    var elements: [JSONValue] {
        let own: JSONValue? = concept.flatMap { lexicon?.vocabulary.element(of: $0) }
        return ([listing] + additions.map { $0.system.element(of: $0.concept) } + [own])
            .compactMap { $0 }
    }

    var designations: [Designation] {
        let own: [Designation] =
            concept.flatMap { lexicon?.vocabulary.designations(of: $0) }
            ?? [ownDisplay(in: nil)].compactMap { $0 }
        return listedDesignations + own
            + additions.flatMap { $0.system.designations(of: $0.concept) }
    }

    private var listedDesignations: [Designation] {
        listing.map { Designation.all(of: $0, language: nil) } ?? []
    }

    /// Chooses a display. A value set's own comes first, and a supplement's last.
    func display(in languages: Languages) -> Designation? {
        let listed: [Designation] = listedDesignations
        for tag in languages.tags {
            if let found = Designation.best(of: listed, in: tag) ?? ownDisplay(in: tag)
                ?? additions.compactMap({ $0.system.display(of: $0.concept, in: tag) }).first
            {
                return found
            }
        }
        if languages.isStrict { return nil }
        if let found = listed.first(where: \.isDisplay) { return found }
        // A code that is no concept's may be defined by a supplement.
        let defined: Designation? =
            concept != nil
            ? nil : additions.compactMap { $0.system.display(of: $0.concept, in: nil) }.first
        return defined ?? ownDisplay(in: nil)
    }

    private func ownDisplay(in language: String?) -> Designation? {
        guard let vocabulary = lexicon?.vocabulary, let term else { return nil }
        switch term {
        case .concept(let concept): return vocabulary.display(of: concept, in: language)
        case .reserved(let display):
            guard let display, language == nil else { return nil }
            return Designation(value: display, language: vocabulary.about.language, isDisplay: true)
        case .expression(let expression, let edition):
            // A term that the expression has is kept if it is one of its concept's.
            let written: [Substring] = language == nil ? code.split(separator: "|") : []
            let text: String = expression.text(in: edition) { concept in
                let kept: Designation? = vocabulary.designations(of: concept).first {
                    !$0.isInactive && written.contains($0.value[...])
                }
                return
                    (kept ?? vocabulary.display(of: concept, in: language)
                    ?? vocabulary.display(of: concept, in: nil))?.value
            }
            let isAmerican: Bool = edition.defaultDialects.first == SCTID.usEnglish
            return Designation(
                value: text, language: language ?? (isAmerican ? "en-US" : "en"),
                use: Designation.preferredUse, isDisplay: true)
        }
    }

    func properties(wanted: (String) -> Bool, charge: Charge) throws -> [Property] {
        guard let vocabulary = lexicon?.vocabulary, let term else { return [] }
        var found: [Property] = try vocabulary.properties(of: term, wanted: wanted, charge: charge)
        for (system, concept) in additions {
            found += try system.properties(of: .concept(concept), wanted: wanted, charge: charge)
        }
        found.removeAll { ["parent", "child", "inactive"].contains($0.code) }
        var focus: Concept? = concept
        if case .expression(let expression, _) = term, expression.focus.count == 1 {
            focus = expression.focus[0]
        }
        for name in ["parent", "child"] where wanted(name) {
            let related: [Concept] =
                focus.map(name == "parent" ? vocabulary.parents : vocabulary.children) ?? []
            try charge(related.count * Property.steps)
            found += related.map {
                Property(
                    standard: name, "valueCode", .string(vocabulary.code(of: $0)),
                    display: vocabulary.display(of: $0, in: nil)?.value)
            }
        }
        if wanted("inactive") {
            found.append(Property(standard: "inactive", "valueBoolean", .bool(isInactive)))
        }
        return found
    }
}
