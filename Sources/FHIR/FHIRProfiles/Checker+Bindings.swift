import FHIRPath
import FHIRSchema
import FHIRTerminology
import FHIRValidation
import JSON

/// Bindings (R4 "Using Codes in Resources", "Binding Strengths").
extension Checker {
    func checkBinding(_ node: FHIRNode, against element: ProfileElement) throws {
        guard let binding = element.binding, let valueSet = binding.valueSet,
            binding.strength == "required" || binding.strength == "extensible",
            node.type.isBindable, node.json != .null
        else { return }
        if let base = element.definition?.requiredBinding, base.isEnumerated,
            base.url == Canonical(valueSet).url
        {
            return  // The base validator checks it.
        }
        let isRequired =
            binding.strength == "required" && !(isImplied && VitalSigns.isComponentUnits(valueSet))
        // Text alone meets an extensible binding.
        if !isRequired, node.type.code == "CodeableConcept", node.json["coding"] == nil { return }
        let found: Membership = try testing(givesError: isRequired) {
            try membership(of: node.json, in: valueSet)
        }
        switch found {
        case .member: break
        case .notMember:
            report(
                .codeInvalid, severity: isRequired ? .error : .warning, at: node,
                "\(node.json.excerpt) has no code from the value set \(valueSet). "
                    + (isRequired ? "Use one of its codes." : "Use one of its codes if one fits."))
        case .unknown(let reason):
            if isRequired { findings.isIncomplete = true }
            report(
                .notFound, severity: .warning, at: node,
                "The code was not checked against the value set \(valueSet): \(reason)")
        }
    }

    /// - Parameter value: a string, Coding, Quantity or CodeableConcept.
    func membership(of value: JSONValue, in valueSet: String) throws -> Membership {
        if let code = value.string {
            return try terminology.contains(
                system: nil, code: code, valueSet: valueSet, needsRelease: needsRelease)
        }
        var result = Membership.notMember
        var codings: [JSONValue] = value["coding"]?.array ?? [value]
        if needsRelease, codings.count > 1 {
            // A member from another system decides without the release.
            _ = codings.partition(by: { Canonical.isOfRelease($0["system"]?.string ?? "") })
        }
        for coding in codings {
            guard let system = coding["system"]?.string, let code = coding["code"]?.string
            else { continue }
            try charge()
            let found = try terminology.contains(
                system: system, code: code, valueSet: valueSet, needsRelease: needsRelease)
            if found == .member { return .member }
            if found != .notMember { result = found }
        }
        return result
    }
}

extension Verdict {
    init(_ membership: Membership) {
        switch membership {
        case .member: self = .yes
        case .notMember: self = .no
        case .unknown: self = .unknown
        }
    }
}
