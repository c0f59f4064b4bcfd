import JSON
import SNOMED

/// The validation of one coding.
struct CodeCheck {
    struct Issue {
        enum Severity: String { case error, warning, information }

        var severity: Severity
        let finding: TerminologyError
        /// Whether it is left out of the parameter `message`.
        let isQuiet: Bool

        init(_ severity: Severity, _ finding: TerminologyError, isQuiet: Bool = false) {
            (self.severity, self.finding, self.isQuiet) = (severity, finding, isQuiet)
        }
    }

    private(set) var coding: InputCoding
    private(set) var member: Member?
    private(set) var issues: [Issue] = []
    /// Whether the value set or the code system has the code.
    private(set) var isFound: Bool = false
    /// Whether a definition that is missing could have changed the result.
    var isUndecided: Bool = false
    private(set) var unknownSystems: [Canonical] = []
    private(set) var display: String?
    private(set) var isRespelled: Bool = false
    private let terminology: Terminology
    private let parameters: OperationParameters
    private let languages: Languages

    init(
        _ coding: InputCoding, _ parameters: OperationParameters, _ languages: Languages,
        terminology: Terminology
    ) {
        (self.coding, self.parameters) = (coding, parameters)
        (self.languages, self.terminology) = (languages, terminology)
    }

    /// The version that judged the code. There is none if an unknown one might have had the code.
    var version: String? {
        guard let member, let about = member.lexicon?.about else { return coding.version }
        return member.isInvalid && !unknownSystems.isEmpty ? nil : about.canonical.version
    }

    private mutating func report(
        _ severity: Issue.Severity, _ kind: TerminologyError.Kind, _ detail: String,
        at element: String?, isQuiet: Bool = false, _ text: String
    ) {
        let path: String = element.map(coding.path(of:)) ?? coding.path ?? "code"
        issues.append(
            Issue(severity, TerminologyError(kind, detail, at: path, text), isQuiet: isQuiet))
    }

    /// Reports a coding that lacks its code or system.
    private mutating func isIncomplete(needsSystem: Bool) -> Bool {
        guard coding.code == nil || needsSystem && coding.system == nil else { return false }
        let part: String = coding.code == nil ? "code" : "system"
        report(
            .warning, .invalid, "invalid-data", at: nil,
            "The coding has no \(part), so it cannot be validated.")
        return true
    }

    // MARK: In a code system

    /// - Parameter named: the code system that the request names, unless it leaves that to the coding.
    mutating func run(inSystem named: Canonical?, _ given: Lexicon?) throws {
        coding.system = coding.system ?? named?.url
        guard !isIncomplete(needsSystem: true), let url = coding.system, let code = coding.code
        else { return }
        let system = Canonical(url: url, version: coding.version ?? named?.version)
        if let named, named.url != url || given != nil && !named.fits(system) {
            return report(
                .error, .codeInvalid, "invalid-code", at: "system", isQuiet: false,
                "The code \(coding.label) is not of CodeSystem \(named).")
        }
        guard let lexicon = try given ?? terminology.lexicon(system) else {
            return try reportUnknown(system)
        }
        member = try lexicon.member(code, charge: terminology.charge)
        if let fault = terminology.settings.fault(in: lexicon.about.canonical) {
            issues.append(Issue(.error, fault.at(coding.path(of: "version"))))
        }
        isFound = try isAllowed() && member?.isInvalid == false
        try describe()
    }

    // MARK: In a value set

    mutating func run(in composition: Composition) throws {
        let label: String = composition.valueSet.label
        if isIncomplete(needsSystem: coding.path != nil) {
            if coding.code != nil { reportAbsence(from: label) }
            return
        }
        if coding.system == nil { try inferSystem(in: composition) }
        guard let url = coding.system, let code = coding.code else {
            return reportAbsence(from: label)
        }
        let clauses: [Composition.Clause] = ([composition] + composition.imported).flatMap {
            $0.includes.filter { $0.system?.url == url }
        }
        var search = MemberSearch(system: url, code: code)
        let stated = Canonical(url: url, version: coding.version)
        let fitting: [Composition.Clause] = clauses.filter {
            $0.lexicon?.about.canonical.fits(stated) == true
        }
        if !fitting.isEmpty { search.version = coding.version }
        var (found, failure): ([Member], TerminologyError?) = ([], nil)
        do {
            found = try search.members(of: composition, charge: terminology.charge)
        } catch let error as TerminologyError
            where error.kind == .notFound || error.kind == .codeInvalid
        {
            failure = error
        }
        member = choose(from: found)
        if member?.lexicon == nil {
            let lexicon: Lexicon? =
                try (fitting + clauses).lazy.compactMap(\.lexicon).first ?? terminology.lexicon(
                    stated)
                ?? terminology.lexicon(Canonical(url: url, version: nil))
            let listing: JSONValue? = member?.listing
            member = try lexicon?.member(code, charge: terminology.charge) ?? member
            member?.listing = listing
        }
        let checksSystem: Bool = try parameters.flag("valueset-membership-only") != true
        if !found.isEmpty, let about = member?.lexicon?.about, member?.isInvalid == true {
            failure = .unknownCode(code, in: about.canonical)
        } else if !found.isEmpty || search.wasInactive {
            isFound = try isAllowed(isBarred: found.isEmpty) && !found.isEmpty
        }
        if let system = failure?.missingSystem {
            isUndecided = true
            try reportUnknown(system)
        } else if let failure, failure.kind == .notFound {
            isUndecided = true
            issues.append(Issue(.error, failure))
        } else if let failure {
            let text: String = "ValueSet \(label) names an unknown code. \(failure)"
            issues.append(Issue(.error, TerminologyError(.invalid, "vs-invalid", text)))
        }
        if !isFound, !isUndecided { reportAbsence(from: label) }
        if !isFound, checksSystem {
            let missing: [Canonical] = clauses.filter { $0.lexicon == nil }.compactMap(\.system)
            for system in missing.distinct.prefix(16) { try reportUnknown(system) }
            if member?.lexicon == nil { try reportUnknown(stated) }
        }
        if member?.lexicon != nil {
            try checkVersion(against: clauses, isFitting: !fitting.isEmpty)
        }
        if checksSystem { try describe() } else { display = member?.display(in: languages)?.value }
    }

    /// Prefers a code that its system has, then a version with the given display, and then the latest.
    private func choose(from found: [Member]) -> Member? {
        guard found.count > 1 else { return found.first }
        let valid: [Member] = found.filter { $0.term != nil }
        let named: [Member] = valid.filter {
            $0.designations.contains { $0.value == coding.display }
        }
        return (named.isEmpty ? valid : named).max {
            Canonical.isVersion(
                $0.lexicon?.about.canonical.version, before: $1.lexicon?.about.canonical.version)
        } ?? found.first
    }

    private mutating func inferSystem(in composition: Composition) throws {
        var search = MemberSearch(system: nil, code: coding.code ?? "")
        let systems: [String] = try search.members(of: composition, charge: terminology.charge)
            .map(\.system).distinct
        // A system that is not loaded may have the code too.
        if try parameters.flag("inferSystem") == true, let failure = composition.failure,
            composition.stored == nil
        {
            throw failure
        }
        if systems.count == 1 { return coding.system = systems[0] }
        let owners: String =
            systems.isEmpty ? "none of its systems" : systems.joined(separator: " and ")
        report(
            .error, .notFound, "cannot-infer", at: "code",
            "The system of \(coding.label) cannot be inferred from ValueSet \(composition.valueSet.label): it is in \(owners)."
        )
    }

    private mutating func reportAbsence(from valueSet: String) {
        let isAlone: Bool = coding.path?.hasPrefix("CodeableConcept") != true
        report(
            isAlone ? .error : .information, .codeInvalid,
            isAlone ? "not-in-vs" : "this-code-not-in-vs",
            at: "code", isQuiet: !isAlone,
            "The code \(coding.label) is not in ValueSet \(valueSet).")
    }

    private mutating func checkVersion(against clauses: [Composition.Clause], isFitting: Bool)
        throws
    {
        let used: Canonical? = member?.lexicon?.about.canonical
        if let fault = clauses.first(where: { $0.lexicon?.about.canonical == used })?.versionFault {
            issues.append(Issue(.error, fault.at(coding.path(of: "version"))))
        }
        guard let version = coding.version, let url = coding.system, !isFitting else { return }
        let stated = Canonical(url: url, version: version)
        if let clause = clauses.first, let wanted = clause.system {
            let isChosen: Bool = wanted.version != nil
            report(
                isChosen ? .error : .warning, .invalid, "vs-invalid", at: "version",
                isQuiet: !isChosen,
                "The value set uses \(clause.lexicon?.about.canonical ?? wanted), and the code is of version \(version)."
            )
        }
        if try terminology.vocabulary(stated) == nil {
            isUndecided = isUndecided || !clauses.isEmpty
            try reportUnknown(stated)
        }
    }

    // MARK: The code itself

    private mutating func reportUnknown(_ wanted: Canonical) throws {
        let any = Canonical(url: wanted.url, version: nil)
        let loaded: About? = try terminology.vocabulary(any)?.about
        let system: Canonical = loaded == nil ? any : wanted
        guard !unknownSystems.contains(system) else { return }
        if loaded == nil {
            let isSupplement: Bool = try terminology.codeSystem(any) != nil
            if try isSupplement || terminology.valueSet(any) != nil {
                return report(
                    .error, .invalid, "invalid-data", at: "system",
                    "\(any) is a \(isSupplement ? "supplement" : "value set"), not a code system.")
            }
            if !any.url.contains(":") {
                report(
                    .error, .invalid, "invalid-data", at: "system",
                    "The system \(any) is not an absolute URL.")
            }
        }
        unknownSystems.append(system)
        let state: String =
            loaded.map {
                $0.isComplete ? " The loaded one is \($0.canonical)." : " Only a part of it is."
            } ?? ""
        report(
            .error, .notFound, "not-found", at: "system",
            "CodeSystem \(system) is not loaded, so the code cannot be validated.\(state)")
    }

    /// Applies `activeOnly` and `abstract`.
    ///
    /// - Parameter isBarred: true if the value set leaves out the code because it is inactive.
    private mutating func isAllowed(isBarred: Bool = false) throws -> Bool {
        let reason: String
        if try isBarred || member?.isInactive == true && parameters.flag("activeOnly") == true {
            reason = "inactive"
        } else if try member?.isAbstract == true && parameters.flag("abstract") == false {
            reason = "abstract"
        } else {
            return true
        }
        report(
            .error, .businessRule, "code-rule", at: "code",
            "The code \(coding.label) is \(reason), and cannot be used here.")
        return false
    }

    /// Checks the code and its display against the code system.
    private mutating func describe() throws {
        guard var member, let code = coding.code else { return }
        if let fault = try member.modelFault(charge: terminology.charge) {
            (member.term, member.fault) = (nil, fault)
            self.member = member
        }
        if let about = member.lexicon?.about {
            if member.term == nil {
                let text: String = "CodeSystem \(about.canonical) has no code '\(code)'"
                report(
                    about.isComplete ? .error : .warning, .codeInvalid, "invalid-code", at: "code",
                    isQuiet: !about.isComplete,
                    text + (about.isComplete ? "." : ", but is loaded only in part."))
                if let fault = member.fault {
                    report(
                        .information, .codeInvalid, "invalid-code", at: "code",
                        "The expression is not valid: \(fault)")
                }
                return
            }
            if about.needsVersion, !coding.statesVersion {
                report(
                    .warning, .businessRule, "invalid-data", at: "version",
                    "CodeSystem \(about.canonical.url) has versionNeeded, but the code states no version."
                )
            }
        } else {
            report(
                .warning, .notFound, "not-found", at: "system", isQuiet: true,
                "The value set lists the code, but CodeSystem \(member.system) is not loaded.")
        }
        checkSpelling(of: member)
        if let status = member.status,
            member.isInactive || status == "deprecated" || status == "withdrawn"
        {
            report(
                .warning, .businessRule, "code-comment", at: nil, "The code '\(code)' is \(status)."
            )
        }
        if let listing = member.listing,
            listing.retirement != nil || listing.extensionText("/valueset-deprecated") == "true"
        {
            report(
                .warning, .businessRule, "code-comment", at: "code", isQuiet: true,
                "The value set deprecates the code '\(code)'.")
        }
        var unlisted: Member = member
        unlisted.listing = nil
        display =
            (unlisted.display(in: languages) ?? member.display(in: languages)
            ?? member.display(in: Languages()))?.value
        try checkDisplay(of: member)
    }

    /// The terms and spaces in an expression are no fault.
    private mutating func checkSpelling(of member: Member) {
        let normal: String = member.normalCode
        guard normal != member.code, !member.code.contains("|") else { return }
        isRespelled = true
        report(
            .information, .businessRule, "code-rule", at: "code", isQuiet: true,
            "The code '\(member.code)' is valid, but its normal form is '\(normal)'.")
    }

    /// Ignores case. Any text is accepted if no display is known.
    private mutating func checkDisplay(of member: Member) throws {
        guard let given = coding.display, let display, given != display else { return }
        let all: [Designation] = member.designations
        let folded: String = given.lowercased()
        let equal: [Designation] = all.filter { $0.value.lowercased() == folded }
        let accepted: [Designation] = equal.filter { languages.accepts($0.language) }
        if accepted.contains(where: { !$0.isInactive }) { return }
        let isLenient: Bool = try parameters.flag("lenient-display-validation") == true
        let severity: Issue.Severity = isLenient ? .warning : .error
        let own: String = (member.lexicon?.about.language ?? "en").lowercased()
        if !accepted.isEmpty {
            report(
                severity, .invalid, "display-comment", at: "display", isQuiet: isLenient,
                "The display '\(given)' is no longer used for \(coding.label). Use '\(display)'.")
        } else if !languages.isStrict, !all.contains(where: { languages.accepts($0.language) }),
            equal.contains(where: { Languages.matches($0.language ?? own, own) })
        {
            report(
                .information, .invalid, "invalid-display", at: "display",
                "\(coding.label) has no display in \(languages.text ?? ""), and '\(given)' is one in the system's own language."
            )
        } else {
            report(
                severity, .invalid, "invalid-display", at: "display",
                "The display '\(given)' is wrong for \(coding.label). Use '\(display)'.")
        }
    }
}
