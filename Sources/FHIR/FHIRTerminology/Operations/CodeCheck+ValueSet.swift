import JSON
import SNOMED

extension CodeCheck {
    func run(in composition: Composition) throws {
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

    private func inferSystem(in composition: Composition) throws {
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

    private func reportAbsence(from valueSet: String) {
        let isAlone: Bool = coding.path?.hasPrefix("CodeableConcept") != true
        report(
            isAlone ? .error : .information, .codeInvalid,
            isAlone ? "not-in-vs" : "this-code-not-in-vs",
            at: "code", isQuiet: !isAlone,
            "The code \(coding.label) is not in ValueSet \(valueSet).")
    }

    private func checkVersion(against clauses: [Composition.Clause], isFitting: Bool)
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
}
