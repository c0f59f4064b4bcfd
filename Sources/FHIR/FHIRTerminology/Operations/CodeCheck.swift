import JSON
import SNOMED

/// The validation of one coding.
final class CodeCheck {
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

    var coding: InputCoding
    var member: Member?
    var issues: [Issue] = []
    /// Whether the value set or the code system has the code.
    var isFound: Bool = false
    /// Whether a definition that is missing could have changed the result.
    var isUndecided: Bool = false
    var unknownSystems: [Canonical] = []
    var display: String?
    var isRespelled: Bool = false
    let terminology: Terminology
    let parameters: OperationParameters
    let languages: Languages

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

    func report(
        _ severity: Issue.Severity, _ kind: TerminologyError.Kind, _ detail: String,
        at element: String?, isQuiet: Bool = false, _ text: String
    ) {
        let path: String = element.map(coding.path(of:)) ?? coding.path ?? "code"
        issues.append(
            Issue(severity, TerminologyError(kind, detail, at: path, text), isQuiet: isQuiet))
    }

    /// Reports a coding that lacks its code or system.
    func isIncomplete(needsSystem: Bool) -> Bool {
        guard coding.code == nil || needsSystem && coding.system == nil else { return false }
        let part: String = coding.code == nil ? "code" : "system"
        report(
            .warning, .invalid, "invalid-data", at: nil,
            "The coding has no \(part), so it cannot be validated.")
        return true
    }

    // MARK: In a code system

    /// - Parameter named: the code system that the request names, unless it leaves that to the coding.
    func run(inSystem named: Canonical?, _ given: Lexicon?) throws {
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

    // MARK: The code itself

    func reportUnknown(_ wanted: Canonical) throws {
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
    func isAllowed(isBarred: Bool = false) throws -> Bool {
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
    func describe() throws {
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
    private func checkSpelling(of member: Member) {
        let normal: String = member.normalCode
        guard normal != member.code, !member.code.contains("|") else { return }
        isRespelled = true
        report(
            .information, .businessRule, "code-rule", at: "code", isQuiet: true,
            "The code '\(member.code)' is valid, but its normal form is '\(normal)'.")
    }

    /// Ignores case. Any text is accepted if no display is known.
    private func checkDisplay(of member: Member) throws {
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
