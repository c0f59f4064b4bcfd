import JSON
import SNOMED

extension Terminology {
    /// `CodeSystem/$lookup`. Without a `property` parameter it returns the definition, the
    /// designations and most properties.
    func lookup(
        _ parameters: OperationParameters, _ instance: JSONValue?, _ acceptLanguage: String?
    )
        throws -> JSONValue
    {
        let member: Member = try require(parameters.codings()[0], instance, lacking: .notFound)
        let languages: Languages = try parameters.languages(or: acceptLanguage)
        let named: [String] = try parameters.strings("property")
        func isWanted(_ name: String) -> Bool {
            if named.contains(name) { return true }
            if name.hasPrefix("normalForm") { return false }
            let isRare: Bool = ["abstract", "notSelectable", "semanticTag", "sufficientlyDefined"]
                .contains(name)
            return named.contains("*") || named.isEmpty && !isRare
        }
        var properties: [Property] = try member.properties(wanted: isWanted, charge: charge)
            .filter { $0.code != "notSelectable" }
        if member.isAbstract || isWanted("notSelectable") {
            properties.append(
                Property(standard: "notSelectable", "valueBoolean", .bool(member.isAbstract)))
        }
        let display: Designation? = member.display(in: languages)
        let about: About? = member.lexicon?.about
        var output: [JSONValue?] = [
            .parameter("name", "valueString", text: about?.name ?? member.system),
            .parameter("version", "valueString", text: about?.canonical.version),
            .parameter("display", "valueString", text: display?.value ?? member.code),
            .parameter("code", "valueCode", text: member.code),
            .parameter("system", "valueUri", text: member.system),
            .parameter(
                "definition", "valueString", properties.first { $0.code == "definition" }?.value),
            .parameter(
                "abstract",
                flag: member.isAbstract || isWanted("abstract") ? member.isAbstract : nil),
        ]
        for one in member.designations
        where (isWanted("designation") || isWanted("lang." + (one.language ?? "")))
            && (one.language != nil || one.value != display?.value || !one.isDisplay)
        {
            output.append(
                .parameter(
                    "designation",
                    parts: [
                        .parameter("language", "valueCode", text: one.language),
                        .parameter("use", "valueCoding", one.use),
                        .parameter("value", "valueString", text: one.value),
                        .parameter("status", "valueCode", text: one.isInactive ? "inactive" : nil),
                        .parameter("source", "valueCanonical", text: one.source?.description),
                    ]))
        }
        for one in properties where one.code != "definition" {
            output.append(
                .parameter(
                    "property",
                    parts: [
                        .parameter("code", "valueCode", text: one.code),
                        .parameter("value", one.type, one.value),
                        .parameter("description", "valueString", text: one.valueDisplay),
                        .parameter("code-display", "valueString", text: one.codeDisplay),
                    ]))
        }
        for supplement in member.lexicon?.supplements ?? [] {
            let name: String = supplement.about.canonical.description
            output.append(.parameter("used-supplement", "valueCanonical", text: name))
        }
        if let wanted = try parameters.string("displayLanguage"),
            !languages.accepts(display?.language)
        {
            output.append(
                .parameter("warning", "valueString", text: "The code has no display in \(wanted)."))
        }
        return .parameters(output)
    }

    /// `CodeSystem/$subsumes`.
    func subsumes(_ parameters: OperationParameters, _ instance: JSONValue?) throws -> JSONValue {
        let a: InputCoding = try parameters.codings(("codeA", "codingA", ""))[0]
        let b: InputCoding = try parameters.codings(("codeB", "codingB", ""))[0]
        let outcome: String =
            switch try subsumption(a, b, instance) {
            case .equivalent: "equivalent"
            case .subsumes: "subsumes"
            case .subsumedBy: "subsumed-by"
            case .notSubsumed: "not-subsumed"
            }
        return .parameters([.parameter("outcome", "valueCode", text: outcome)])
    }

    /// Whether `a` is `b` or one of its ancestors.
    package func subsumes(system: String, _ a: String, _ b: String) throws -> Bool {
        let outcome: ConceptExpression.Subsumption = try metered().subsumption(
            InputCoding(system: system, code: a), InputCoding(system: system, code: b), nil)
        return outcome == .equivalent || outcome == .subsumes
    }

    private func subsumption(_ first: InputCoding, _ second: InputCoding, _ instance: JSONValue?)
        throws
        -> ConceptExpression.Subsumption
    {
        guard first.system == second.system,
            first.version ?? second.version == second.version ?? first.version
        else {
            throw TerminologyError(.invalid, "Both codes must be of one version of one system.")
        }
        var versioned: InputCoding = first
        versioned.version = first.version ?? second.version
        let a: Member = try require(versioned, instance, lacking: .codeInvalid)
        let b: Member = try require(second, in: a.lexicon, lacking: .codeInvalid)
        guard let vocabulary = a.lexicon?.vocabulary else { return .notSubsumed }
        let about: About = vocabulary.about
        guard about.hierarchyMeaning == "is-a" else {
            throw TerminologyError(
                .notSupported,
                "The hierarchy of \(about.canonical) means \(about.hierarchyMeaning), not subsumption."
            )
        }
        func undecided(_ cause: String) -> TerminologyError {
            TerminologyError(
                .notSupported, "cannot-determine",
                "The relation of '\(a.code)' to '\(b.code)' cannot be determined: \(cause)")
        }
        if let x = a.concept, let y = b.concept {
            if x == y { return .equivalent }
            if try vocabulary.subsumes(x, y, charge: charge) { return .subsumes }
            if try vocabulary.subsumes(y, x, charge: charge) { return .subsumedBy }
            guard about.isComplete else { throw undecided("the system is loaded only in part.") }
            return .notSubsumed
        }
        func expression(_ member: Member) -> ConceptExpression? {
            if case .expression(let own, _) = member.term {
                own
            } else {
                member.concept.map(ConceptExpression.init)
            }
        }
        guard let edition = (vocabulary as? EditionVocabulary)?.edition, let x = expression(a),
            let y = expression(b)
        else { return a.code == b.code ? .equivalent : .notSubsumed }
        do {
            return try x.subsumption(of: y, in: edition, charge: charge)
        } catch let error as LanguageError {
            throw undecided(error.description)
        }
    }

    /// Throws unless the code system is loaded and has the code.
    private func require(
        _ coding: InputCoding, _ instance: JSONValue?, lacking: TerminologyError.Kind
    )
        throws -> Member
    {
        if let instance, coding.system.map({ instance["url"]?.string == $0 }) != false {
            return try require(coding, in: lexicon(of: instance), lacking: lacking)
        }
        guard let url = coding.system, instance == nil else {
            throw OperationParameters.invalid("system", "the URL of the code system")
        }
        let system = Canonical(url: url, version: coding.version)
        guard let found = try lexicon(system) else {
            throw TerminologyError.notLoaded("CodeSystem", system)
        }
        return try require(coding, in: found, lacking: lacking)
    }

    private func require(
        _ coding: InputCoding, in lexicon: Lexicon?, lacking: TerminologyError.Kind
    )
        throws -> Member
    {
        guard let code = coding.code, let lexicon else {
            throw OperationParameters.invalid("coding", "a Coding with a code")
        }
        let member: Member = try lexicon.member(code, charge: charge)
        if member.term != nil { return member }
        var error: TerminologyError = .unknownCode(code, in: lexicon.about.canonical, kind: lacking)
        if let fault = member.fault { error.message += " It is not a valid expression: \(fault)" }
        throw error
    }
}
