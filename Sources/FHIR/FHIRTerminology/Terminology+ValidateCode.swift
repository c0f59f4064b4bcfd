import JSON

/// `$validate-code` returns a Parameters resource with `result`, `message` and `display`. If a
/// missing definition leaves the result open, it throws instead of reporting `false`.
extension Terminology {
    /// `ValueSet/$validate-code`. Pass `instance` for `ValueSet/[id]/$validate-code`.
    package func validateCodeInValueSet(
        _ parameters: OperationParameters, instance: JSONValue? = nil
    ) throws -> JSONValue {
        try parameters.allow(
            only: ["url", "valueSet", "valueSetVersion", "system", "systemVersion"] + Self.inputs,
            in: "ValueSet/$validate-code")
        let codings = try parameters.codings(version: "systemVersion")
        let valueSet = try selectValueSet(parameters, instance: instance)
        let infersSystem = try parameters.value("code") != nil
        return try validate(codings, parameters, in: "ValueSet \(valueSet.label)") { coding in
            guard coding.system != nil || infersSystem else { return nil }
            var search = MemberSearch(
                terminology: self, system: coding.system, version: coding.version,
                code: coding.code)
            let members = try search.members(of: valueSet)
            guard var member = members.first else { return nil }
            guard members.allSatisfy({ $0.system == member.system }) else {
                throw OperationParameters.invalid("system", "given: several systems have this code")
            }
            // The code system's display stays valid when the value set has its own.
            let system = try codeSystem(Canonical(url: member.system, version: coding.version))
            if let display = system?.concept(member.code)?.display {
                member.designations.append(["value": .string(display)])
            }
            return member
        }
    }

    /// `CodeSystem/$validate-code`. Pass `instance` for `CodeSystem/[id]/$validate-code`.
    package func validateCodeInCodeSystem(
        _ parameters: OperationParameters, instance: JSONValue? = nil
    ) throws -> JSONValue {
        try parameters.allow(
            only: ["url", "codeSystem", "version"] + Self.inputs, in: "CodeSystem/$validate-code")
        let codings = try parameters.codings(version: "version")
        let given = try parameters.resource("codeSystem", type: "CodeSystem")
        let canonical = try parameters.canonical(version: "version")
        let selectors = [instance != nil, given != nil, canonical != nil].count { $0 }
        guard selectors == 1 || selectors == 0 && codings.allSatisfy({ $0.system != nil }) else {
            throw TerminologyError(
                .invalid, "Name the code system exactly once: by id, by 'url' or as 'codeSystem'.")
        }
        var selected = try canonical.map(requireCodeSystem)
        if let resource = instance ?? given {
            selected = CodeSystem(resource)
            guard selected != nil else {
                throw TerminologyError(.notFound, "The CodeSystem defines no codes of its own.")
            }
        }
        let scope = selected.map { "CodeSystem \($0.url)" } ?? "its code system"
        return try validate(codings, parameters, in: scope) { coding in
            let named = Canonical(url: coding.system ?? "", version: coding.version)
            let system = try selected ?? requireCodeSystem(named)
            guard coding.system ?? system.url == system.url,
                coding.version == nil || selected == nil || coding.version == system.version
            else { return nil }
            if let concept = system.concept(coding.code) {
                return ValueSetMember(system: system.url, concept: concept)
            }
            if system.isComplete { return nil }
            throw TerminologyError.incomplete(Canonical(system.url))
        }
    }

    /// The display that a member of a value set should have; nil if the Coding's own is right, or if its code system
    /// is not loaded and so may have synonyms.
    package func correctedDisplay(of coding: JSONValue, in valueSet: String) throws -> String? {
        guard let display = coding["display"]?.string, let system = coding["system"]?.string,
            let code = coding["code"]?.string,
            let concept = try codeSystem(Canonical(system))?.concept(code),
            !ValueSetMember(system: system, concept: concept).accepts(display: display)
        else { return nil }
        var search = MemberSearch(terminology: self, system: system, version: nil, code: code)
        let members = try search.members(of: requireValueSet(Canonical(valueSet)))
        return members.contains { $0.accepts(display: display) } ? nil : concept.display
    }

    private static let inputs = ["code", "display", "coding", "codeableConcept", "abstract"]

    /// One valid coding is enough, unless another one that is found has a wrong display.
    private func validate(
        _ codings: [InputCoding], _ parameters: OperationParameters, in scope: String,
        find: (InputCoding) throws -> ValueSetMember?
    ) throws -> JSONValue {
        let allowsAbstract = try parameters.flag("abstract") == true
        var valid: ValueSetMember?
        var problems: [String] = []
        var failure: TerminologyError?
        for coding in codings {
            do {
                guard let member = try find(coding) else {
                    problems.append("The code \(coding.label) is not in \(scope).")
                    continue
                }
                if member.isAbstract, !allowsAbstract {
                    problems.append("The code \(coding.label) is abstract and cannot be used.")
                } else if let display = coding.display, !member.accepts(display: display) {
                    let message =
                        "The display '\(display)' is wrong for \(coding.label). "
                        + "Use '\(member.display ?? "")'."
                    return Self.result(false, message: message, display: member.display)
                } else {
                    valid = valid ?? member
                }
            } catch let error as TerminologyError {
                failure = failure ?? error
            }
        }
        if let valid {
            let message = valid.isInactive ? "The code '\(valid.code)' is inactive." : nil
            return Self.result(true, message: message, display: valid.display)
        }
        if let failure { throw failure }
        return Self.result(false, message: problems.joined(separator: " "), display: nil)
    }

    private static func result(_ isValid: Bool, message: String?, display: String?) -> JSONValue {
        .parameters([
            .parameter("result", "valueBoolean", .bool(isValid)),
            .parameter("message", "valueString", message.json),
            .parameter("display", "valueString", display.json),
        ])
    }
}

extension ValueSetMember {
    /// Ignores case and differences in white space. Any text is accepted if no display is known.
    fileprivate func accepts(display given: String) -> Bool {
        guard let display else { return true }
        func words(_ text: String) -> [Substring] { text.lowercased().split { $0.isWhitespace } }
        return ([display] + designations.compactMap { $0["value"]?.string })
            .contains { words($0) == words(given) }
    }
}
