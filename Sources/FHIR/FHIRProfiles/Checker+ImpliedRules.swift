import FHIRPath
import FHIRSchema
import FHIRTerminology
import FHIRValidation
import JSON

/// The profiles that R4 "Vital Signs" requires of every Observation with one of these LOINC codes.
package enum VitalSigns {
    private static let profileByCode: [String: String] = [
        "85353-1": "vitalspanel", "9279-1": "resprate", "8867-4": "heartrate",
        "2708-6": "oxygensat", "8310-5": "bodytemp",
        "8302-2": "bodyheight", "9843-4": "headcircum", "29463-7": "bodyweight", "39156-5": "bmi",
        "85354-9": "bp",
    ]

    /// R4 requires these units of every component, which would rule out an oxygen flow beside a saturation.
    static func isComponentUnits(_ valueSet: String) -> Bool {
        Canonical(valueSet).url == "http://hl7.org/fhir/ValueSet/ucum-vitals-common"
    }

    package static func profile(of resource: JSONValue) -> String? {
        guard resource["resourceType"] == "Observation" else { return nil }
        for coding in resource["code"]?.list("coding") ?? []
        where coding["system"] == "http://loinc.org" {
            if let name = profileByCode[coding["code"]?.string ?? ""] {
                return Profiles.corePrefix + name
            }
        }
        return nil
    }
}

/// Rules that need definitions, and apply although no profile is claimed.
extension Checker {
    /// - Returns: the QuestionnaireResponses that it passed, for `ResponseChecker`.
    func checkImpliedRules(in root: FHIRNode) throws -> [FHIRNode] {
        isImplied = true
        defer { findings.warnings.removeAll { $0.code != .codeInvalid } }
        var responses: [FHIRNode] = []
        var pending = [root]
        while let node = pending.popLast() {
            try charge()
            switch node.type.name {
            case "Observation":
                if let url = VitalSigns.profile(of: node.json), let profile = try available(url) {
                    try check(node, against: profile)
                }
            case "Coding": try checkCodes(of: [node], in: node, "system", "version")
            case "ValueSet.compose.include":
                try checkCodes(of: node.nodes("concept"), in: node, "system", "version")
            case "ConceptMap.group":
                let elements = node.nodes("element")
                try checkCodes(of: elements, in: node, "source", "sourceVersion")
                try checkCodes(
                    of: elements.flatMap { $0.nodes("target") }, in: node, "target", "targetVersion"
                )
            case "StructureDefinition": try checkDifferential(node)
            case "QuestionnaireResponse": responses.append(node)
            default: break
            }
            pending += node.elementsWithStructure.flatMap { node.nodes($0.name) }.reversed()
        }
        return responses
    }

    /// - Parameter owner: has the elements that name the code system and its version.
    private func checkCodes(
        of items: [FHIRNode], in owner: FHIRNode, _ system: String, _ version: String
    ) throws {
        guard let url = owner.json[system]?.string else { return }
        if url.hasPrefix("http://hl7.org/fhir/ValueSet/")
            || url.hasPrefix("http://terminology.hl7.org/ValueSet/")
        {
            return report(
                .value, at: owner, child: system,
                "\(excerpt(url)) is a value set. Name the code system.")
        }
        let canonical = Canonical(url: url, version: owner.json[version]?.string)
        // These have gained codes since R4 or the loaded release was published.
        let severity: ValidationIssue.Severity =
            url.hasPrefix("http://terminology.hl7.org/") || Canonical.isOfRelease(url)
            ? .warning : .error
        for item in items {
            guard let code = item.json["code"]?.string, try terminology.lacks(code, in: canonical)
            else { continue }
            report(
                .codeInvalid, severity: severity, at: item, child: "code",
                "The code system \(excerpt(url)) has no code \(excerpt(code)).")
        }
    }

    private func checkDifferential(_ definition: FHIRNode) throws {
        guard definition.json["derivation"] == "constraint", definition.json["kind"] != "logical",
            let base = definition.json["baseDefinition"]?.string, try available(base) != nil
        else { return }
        try charge(100 * (definition.json["differential"]?.list("element").count ?? 0))
        do { _ = try profiles.compile(definition.json) } catch let error as ProfileError {
            report(.value, at: definition, child: "differential", "\(error).")
        }
    }
}
