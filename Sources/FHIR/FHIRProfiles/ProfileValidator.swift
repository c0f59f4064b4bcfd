import FHIRPath
import FHIRSchema
import FHIRTerminology
import FHIRValidation
import JSON

/// Checks resources against profiles and extension definitions. It does not repeat the checks of
/// `ResourceValidator`, and skips JSON that does not fit the schema.
package struct ProfileValidator {
    package let profiles: Profiles
    private let terminology: Terminology
    private let forms: QuestionnaireFinder

    /// If false, extensions are checked only in resources that are checked against a profile.
    /// A resource without `meta.profile` then needs no definitions.
    package var checksAllExtensions = true
    /// Whether `validate` throws if a rule that can give an error needs a release that the source cannot read.
    /// Otherwise it warns that the code was not checked.
    package var needsRelease: Bool = true
    /// The time for `now()` and `today()` in constraints. Without it they give a warning.
    package var now: Temporal?
    /// By type, the profiles that are requested for each resource, at any depth.
    package var required: (String) -> [String] = { _ in [] }

    package init(source: any DefinitionSource, cache: ProfileCache = ProfileCache()) {
        profiles = Profiles(source: source, cache: cache)
        terminology = Terminology(source: source, cache: cache.terminology)
        forms = QuestionnaireFinder(source: source)
    }

    /// If it is a Questionnaire, later responses are checked against it in preference to the source's.
    package func include(_ resource: JSONValue) { forms.include(resource) }

    /// Checks the resource and the resources within it against their `meta.profile`. Throws only
    /// the errors of the source.
    ///
    /// - Parameter requested: further profiles for the outermost resource. It is an error if one
    ///   of these is not loaded, whereas an unknown `meta.profile` is a warning.
    /// - Parameter budget: once it is exhausted, validation stops with a `tooCostly` error.
    package func validate(
        _ resource: JSONValue, profiles requested: [String] = [],
        budget: ValidationBudget = ValidationBudget()
    ) throws -> ValidationResult {
        guard let root = FHIRNode(resource: resource) else {
            let message = "Profiles cannot be checked: resourceType is not a type of R4."
            return ValidationResult([ValidationIssue(.error, .structure, at: "Resource", message)])
        }
        let checker = Checker(
            profiles: profiles, terminology: terminology, now: now, budget: budget)
        checker.needsRelease = needsRelease
        do {
            try walk(root, requested: requested, with: checker)
        } catch let stop as Checker.Stop {
            checker.findings.errors.append(
                ValidationIssue(.error, .tooCostly, at: root.type.name, stop.message))
        }
        return ValidationResult(checker.findings.errors + checker.findings.warnings)
    }

    /// Checks implied profiles, codes, differentials and QuestionnaireResponses. Each issue is a warning, and most are `isTolerated`.
    package func checkImpliedRules(
        _ resource: JSONValue, budget: ValidationBudget = ValidationBudget()
    ) throws -> [ValidationIssue] {
        guard let root = FHIRNode(resource: resource) else { return [] }
        let checker = Checker(
            profiles: profiles, terminology: terminology, now: now, budget: budget)
        do {
            for response in try checker.checkImpliedRules(in: root) {
                try ResponseChecker.check(response, forms: forms, checker: checker)
            }
        } catch let stop as Checker.Stop {
            checker.findings.errors.append(
                ValidationIssue(.error, .tooCostly, at: root.type.name, stop.message))
        }
        return checker.findings.errors.map(\.tolerated) + checker.findings.warnings
    }

    private func walk(_ root: FHIRNode, requested: [String], with checker: Checker) throws {
        var pending = [(node: root, checksExtensions: checksAllExtensions)]
        while let (node, isInProfile) = pending.popLast() {
            var checksExtensions = isInProfile
            try checker.charge()
            if node.type.kind == .resource,
                try checker.checkProfiles(
                    of: node, requested: (node === root ? requested : []) + required(node.type.name)
                )
            {
                checksExtensions = true
            }
            let start = pending.count
            for element in node.elementsWithStructure {
                let kind = element.types[0].type.kind
                guard checksExtensions || kind == .resource || kind == .nested else { continue }
                let items = node.nodes(element.name)
                if element.types[0].type.name == "Extension" {
                    try checker.checkExtensions(items, of: node)
                }
                pending += items.map { ($0, checksExtensions) }
            }
            pending[start...].reverse()
        }
    }
}

extension Checker {
    /// Returns whether a profile was applied.
    fileprivate func checkProfiles(of resource: FHIRNode, requested: [String]) throws -> Bool {
        let declared = resource.nodes("meta").flatMap { $0.nodes("profile") }.compactMap { node in
            node.json.string.map { (url: $0, node: node) }
        }
        var seen: Set<String> = []
        var isApplied = false
        for (url, node) in requested.map({ ($0, resource) }) + declared
        where seen.insert(url).inserted {
            let severity: ValidationIssue.Severity = node === resource ? .error : .warning
            guard let profile = try load(url, for: node, severity: severity) else { continue }
            try check(resource, against: profile)
            isApplied = true
        }
        return isApplied
    }
}
