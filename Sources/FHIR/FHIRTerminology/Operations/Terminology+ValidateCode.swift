import JSON
import SNOMED

/// `$validate-code`, as HL7's terminology ecosystem specifies it. A code that cannot be judged
/// because a code system is missing has the result `false` and `x-caused-by-unknown-system`.
extension Terminology {
    func validateInValueSet(
        _ given: OperationParameters, _ instance: JSONValue?, _ acceptLanguage: String?
    )
        throws -> JSONValue
    {
        let codings: [InputCoding] = try given.codings(version: "systemVersion")
        let reference: ValueSetReference = try valueSetReference(given, instance)
        let composition: Composition = try requestedComposition(reference)
        var parameters: OperationParameters = given
        parameters.add(defaults: composition.valueSet.parameters)
        for substitute in composition.substitutes where substitute.includes.isEmpty {
            try substitute.stored?.check(parameters, of: substitute.valueSet, isExpanding: false)
        }
        let languages: Languages = try parameters.languages(
            or: acceptLanguage, composition.valueSet.resource["language"]?.string)
        let checks: [CodeCheck] = try codings.map { coding in
            let check = CodeCheck(coding, parameters, languages, terminology: self)
            var versioned: Self = self
            if let system = coding.system, coding.version != nil {
                versioned.settings.stated = Canonical(url: system, version: coding.version)
            }
            try check.run(
                in: coding.version == nil ? composition : versioned.composition(reference))
            return check
        }
        var issues: [CodeCheck.Issue] =
            composition
            .warnings(systems: checks.compactMap(\.member?.lexicon?.about)).map(Self.issue)
        if try parameters.value("codeableConcept") != nil,
            !checks.contains(where: { $0.isFound || $0.isUndecided })
        {
            let text: String = "No coding is in ValueSet \(composition.valueSet.label)."
            issues.append(.init(.error, TerminologyError(.codeInvalid, "not-in-vs", text)))
        }
        return try response(checks, issues, parameters)
    }

    func validateInCodeSystem(
        _ parameters: OperationParameters, _ instance: JSONValue?, _ acceptLanguage: String?
    )
        throws -> JSONValue
    {
        let codings: [InputCoding] = try parameters.codings()
        let given: JSONValue? = try parameters.resource("codeSystem", type: "CodeSystem")
        let canonical: Canonical? = try parameters.canonical(version: "version")
        let selectors: Int = [instance != nil, given != nil, canonical != nil].count { $0 }
        guard
            selectors == 1 || selectors == 0 && codings.allSatisfy({ $0.system ?? $0.path != nil })
        else {
            throw TerminologyError(
                .invalid, "Name the code system exactly once: by id, by 'url' or as 'codeSystem'.")
        }
        let own: Lexicon? = try (instance ?? given).map(lexicon(of:))
        let languages: Languages = try parameters.languages(or: acceptLanguage)
        let checks: [CodeCheck] = try codings.map { coding in
            let check = CodeCheck(coding, parameters, languages, terminology: self)
            try check.run(inSystem: own?.about.canonical ?? canonical, own)
            return check
        }
        // An unknown system is the cause of the result only if no code could be judged.
        if !checks.contains(where: { $0.member?.lexicon != nil }) {
            for check in checks { check.isUndecided = !check.unknownSystems.isEmpty }
        }
        let issues: [CodeCheck.Issue] = checks.compactMap(\.member?.lexicon?.about).prefix(1)
            .flatMap { about in
                about.standing.map { Self.issue(($0, "CodeSystem", about.canonical)) }
            }
        return try response(checks, issues, parameters)
    }

    private static func issue(_ warning: (standing: String, type: String, resource: Canonical))
        -> CodeCheck.Issue
    {
        let text: String = "\(warning.type) \(warning.resource) is \(warning.standing)."
        return .init(
            .information, TerminologyError(.businessRule, "status-check", text), isQuiet: true)
    }

    /// One valid coding is enough, unless another one is wrong in its own code system.
    private func response(
        _ checks: [CodeCheck], _ general: [CodeCheck.Issue], _ parameters: OperationParameters
    )
        throws -> JSONValue
    {
        let concept: JSONValue? = try parameters.value("codeableConcept")
        let found: CodeCheck? = checks.first(where: \.isFound)
        var issues: [CodeCheck.Issue] = general
        var unknown: [JSONValue?] = []
        var named: Set<Canonical> = []
        for check in checks {
            let isExcused: Bool = found != nil && !check.isFound
            for var issue in check.issues {
                if isExcused, issue.finding.kind == .notFound { issue.severity = .warning }
                if !issues.contains(where: { $0.finding == issue.finding }) { issues.append(issue) }
            }
            for system in check.unknownSystems where !isExcused && named.insert(system).inserted {
                let name: String =
                    check.isUndecided ? "x-caused-by-unknown-system" : "x-unknown-system"
                unknown.append(.parameter(name, "valueCanonical", text: system.description))
            }
        }
        let texts: [String] = issues.filter { !$0.isQuiet }.map(\.finding.message)
        let subject: CodeCheck? = concept == nil ? checks.first : found
        let member: Member? = subject?.member
        // Another version of its system can describe a coding that could not be judged.
        let described: CodeCheck? =
            subject
            ?? checks.first {
                $0.member?.term != nil && !$0.unknownSystems.isEmpty && $0.isUndecided
            }
        let normal: String? = member?.normalCode
        let isRespelled: Bool = subject?.isRespelled == true
        let status: String? = member?.status
        return .parameters(
            [
                .parameter(
                    "result", flag: found != nil && !issues.contains { $0.severity == .error }),
                .parameter(
                    "message", "valueString",
                    text: texts.isEmpty ? nil : texts.joined(separator: " ")),
                .parameter("display", "valueString", text: described?.display),
                .parameter("code", "valueCode", text: subject?.coding.code),
                .parameter("normalized-code", "valueCode", text: isRespelled ? normal : nil),
                .parameter("system", "valueUri", text: subject?.coding.system),
                .parameter("version", "valueString", text: described?.version),
                .parameter("inactive", flag: member?.isInactive == true ? true : nil),
                .parameter("status", "valueCode", text: status == "inactive" ? nil : status),
                .parameter("codeableConcept", "valueCodeableConcept", concept),
                .parameter(issues: issues.map { $0.finding.issue(severity: $0.severity.rawValue) }),
            ] + unknown)
    }
}
