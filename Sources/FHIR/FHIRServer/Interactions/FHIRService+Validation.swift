import AccessModel
import FHIRCore
import FHIRProfiles
import FHIRSearch
import FHIRTerminology
import FHIRValidation
import JSON
import Primitives
import RecordModel

/// The issues of a resource that is stored in spite of them.
typealias Findings = [ValidationIssue]

extension Findings {
    /// `OperationOutcome.issue` elements. The outcome of a write that succeeded must not contain errors.
    var asWarnings: [JSONValue] {
        guard !isEmpty else { return [] }
        let warnings = map {
            ValidationIssue(
                $0.severity == .error ? .warning : $0.severity, $0.code, at: $0.location, $0.message
            )
        }
        return ValidationResult(warnings).operationOutcome["issue"]?.array ?? []
    }
}

extension ValidationIssue {
    var isAboutClaimedProfile: Bool { location.contains(".meta.profile") }
}

extension FHIRService {
    static let validator = ResourceValidator()

    var budget: ValidationBudget {
        validationBudget ?? ValidationBudget(limit: limits.validationStepsMax)
    }

    /// For the terminology operations, whose work counts towards the request's validation budget.
    func meteredTerminology(_ view: SearchView) throws -> Terminology {
        var metered = try terminology(view)
        metered.charge = { [budget] steps in
            budget.charge(steps)
            if budget.isExhausted { throw FHIRFailure(422, .tooCostly, budget.exhaustedMessage) }
        }
        return metered
    }

    /// Checks resources against the base definitions and their `meta.profile`, as `--fhir-validation` says.
    func validate(_ resources: [KeptResource], _ request: FHIRRequest) async throws(FHIRFailure)
        -> [Findings]
    {
        // These configure the server, so they are checked in every mode.
        for resource in resources { try checkUsable(resource) }
        try await checkSubscriptions(resources, request)
        guard settings.validation != .off else { return resources.map { _ in [] } }
        let wantsWarnings = request.prefer.returning == .operationOutcome
        let budget = self.budget
        var findings: [Findings] = []
        defer {
            if settings.validation == .warn {
                let invalid = findings.count { $0.contains { $0.severity == .error } }
                settings.metrics.invalidAccepted.add(invalid)
            }
        }
        for resource in resources {
            findings.append(
                Self.validator.validate(
                    .object(resource.tree), warnings: wantsWarnings,
                    tolerated: resource.entry == nil, budget: budget
                ).issues)
            try reject(resource, findings[findings.count - 1])
        }
        let profiled = resources.indices.filter { Self.claimsProfile(.object(resources[$0].tree)) }
        for (number, issues) in try await impliedIssues(
            resources, wantsWarnings: wantsWarnings, request)
        { findings[number] += issues }
        guard !profiled.isEmpty else { return findings }
        let more = try await withView(base: request.base) { view in
            let validator = try profileValidator(view)
            return try profiled.map {
                try validator.validate(.object(resources[$0].tree), budget: budget).issues
            }
        }
        for (number, issues) in zip(profiled, more) {
            try reject(resources[number], issues, byProfile: true)
            // A mistyped profile would otherwise turn its checks off unnoticed.
            let isAlone = resources[number].entry == nil
            findings[number] += issues.filter {
                wantsWarnings || $0.severity == .error || isAlone && $0.isAboutClaimedProfile
            }
        }
        return findings
    }

    /// By the index of the resource. Without `wantsWarnings`, only a vital sign outside a transaction is checked.
    private func impliedIssues(
        _ resources: [KeptResource], wantsWarnings: Bool, _ request: FHIRRequest
    ) async throws(FHIRFailure) -> [(Int, Findings)] {
        let checked = resources.indices.filter {
            wantsWarnings
                || resources[$0].entry == nil
                    && VitalSigns.profile(of: .object(resources[$0].tree)) != nil
        }
        guard !checked.isEmpty else { return [] }
        return try await withView(base: request.base, linearizable: false) { view in
            // These checks must not fail a write, so they leave the request's budget alone.
            let (validator, budget) = (
                try profileValidator(view),
                impliedRulesBudget ?? ValidationBudget(limit: limits.validationStepsMax)
            )
            return try checked.map { number in
                do {
                    return (
                        number,
                        try validator.checkImpliedRules(
                            .object(resources[number].tree), budget: budget)
                    )
                } catch let error as SearchError {
                    let message = "Implied profiles and codes were not checked: \(error.message)"
                    return (
                        number,
                        [
                            ValidationIssue(
                                .warning, .processing, at: resources[number].type, message)
                        ]
                    )
                }
            }
        }
    }

    private func reject(
        _ resource: KeptResource, _ issues: [ValidationIssue], byProfile: Bool = false
    ) throws(FHIRFailure) {
        guard settings.validation == .strict,
            let first = issues.first(where: { $0.severity == .error })
        else { return }
        settings.metrics.invalidRejected.add()
        var failure = FHIRFailure(
            first.code == .structure && !byProfile ? 400 : 422, .invalid,
            "\(first.location): \(first.message)", expression: first.location)
        failure.issues = issues.filter { $0.severity == .error }
        throw resource.located(failure)
    }

    private func checkUsable(_ resource: KeptResource) throws(FHIRFailure) {
        if resource.type == "SearchParameter",
            let problem = Parameter.problem(withDefinition: .object(resource.tree))
        {
            throw resource.located(
                FHIRFailure(422, .invalid, "The SearchParameter cannot be active: \(problem)"))
        }
    }

    private static func claimsProfile(_ resource: JSONValue) -> Bool {
        let inner =
            (resource["contained"]?.array ?? [])
            + (resource["entry"]?.array ?? []).compactMap { $0["resource"] }
        return resource["meta"]?["profile"] != nil || inner.contains(where: claimsProfile)
    }

    /// `$validate`. Findings are the result, so an invalid resource gets 200 too. Nothing is stored.
    func validateOperation(_ call: OperationCall) async throws(FHIRFailure) -> FHIRAnswer {
        try call.allow(only: ["resource", "mode", "profile"])
        let mode = call.values("mode").first?.string
        guard [nil, "create", "update", "delete", "profile"].contains(mode) else {
            throw FHIRFailure(400, .value, "Parameter 'mode' is create, update, delete or profile")
        }
        let sent = call.values("resource").first
        guard call.id != nil || sent != nil && mode != "delete" else {
            throw FHIRFailure(
                400, .required, "$validate needs a resource in the body, or the URL of a stored one"
            )
        }
        let budget = self.budget
        let profiles = call.values("profile").compactMap(\.string)
        return try await withView(base: call.request.base, for: .read) { view in
            var issues: [ValidationIssue] = []
            if mode == "delete" {
                let stored = try readInstance(call, in: view)
                if settings.checksReferences,
                    let other = try view.referrers(of: stored.record.key, limit: 2).first(where: {
                        $0.key != stored.record.key
                    })
                {
                    issues.append(
                        ValidationIssue(
                            .error, .processing, at: stored.key.type,
                            "\(other.name) refers to it."))
                }
                return FHIRAnswer(status: 200, body: ValidationResult(issues).operationOutcome)
            }
            let resource = try sent ?? readInstance(call, in: view).rendered
            if let type = call.type { _ = try KeptResource.checked(resource, type: type) }
            issues = Self.validator.validate(resource, budget: budget).issues.map(\.enforced)
            if mode == "update",
                resource["id"] == nil || call.id.map({ resource["id"] != .string($0) }) == true
            {
                issues.append(
                    ValidationIssue(
                        .error, .value, at: "\(call.type ?? "Resource").id",
                        "An update needs the id of its URL."))
            }
            let more = try profileValidator(view)
                .validate(resource, profiles: profiles, budget: budget).issues
            issues += more.filter { $0.code != .tooCostly || !issues.contains($0) }
            issues += try profileValidator(view).checkImpliedRules(resource, budget: budget).map(
                \.enforced
            ).filter { !issues.contains($0) }
            let ordered =
                issues.filter { $0.severity == .error } + issues.filter { $0.severity != .error }
            return FHIRAnswer(status: 200, body: ValidationResult(ordered).operationOutcome)
        }
    }
}
