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
package typealias Findings = [ValidationIssue]

extension Findings {
    /// `OperationOutcome.issue` elements. The outcome of a write that succeeded must not contain errors.
    package var asWarnings: [JSONValue] {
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
    package var isAboutClaimedProfile: Bool { location.contains(".meta.profile") }

    /// The Questionnaire of a response was not found, or could not be read.
    package var isAboutQuestionnaire: Bool {
        code == .notFound && location.hasSuffix(".questionnaire")
            || leavesAnswersUnchecked
    }
}

/// Validates resources within a request's budget.
package struct Validation: Sendable {
    package let db: Database

    package init(_ db: Database) { self.db = db }

    package static let validator = ResourceValidator(hasWrongHash: HashClaim.isWrong)

    package var budget: ValidationBudget {
        db.validationBudget ?? ValidationBudget(limit: db.limits.validationStepsMax)
    }

    /// For the terminology operations, whose work counts towards the request's validation budget.
    func meteredTerminology(_ view: SearchView) throws -> Terminology {
        var metered = try Definitions(db).terminology(view)
        metered.charge = { [budget] steps in
            budget.charge(steps)
            if budget.isExhausted {
                throw FHIRFailure(.brokenRule, .tooCostly, budget.exhaustedMessage)
            }
        }
        return metered
    }

    /// Checks resources against the base definitions and their `meta.profile`, as `--fhir-validation` says.
    package func validate(_ resources: [KeptResource], base: String, wantsWarnings: Bool)
        async throws(FHIRFailure)
        -> [Findings]
    {
        // These configure the server, so they are checked in every mode.
        for resource in resources { try checkUsable(resource) }
        guard db.settings.validation != .off else { return resources.map { _ in [] } }
        guard resources.contains(where: \.hasDocuments) else {
            return try await check(resources, base: base, wantsWarnings: wantsWarnings)
        }
        // One resource at a time has its content in memory.
        var (findings, rest): ([Findings], [Int]) = (resources.map { _ in [] }, [])
        for (number, resource) in resources.enumerated() {
            let isResponse: Bool = Self.namesQuestionnaire(.object(resource.tree))
            var needsContent: Bool = resource.hasDocuments
            if needsContent, !isResponse, !Self.claimsProfile(.object(resource.tree)) {
                needsContent = try await rulesNeedContent(of: resource)
            }
            guard needsContent else {
                rest.append(number)
                continue
            }
            findings[number] = try await check(
                [withContent(resource)], beside: resources, base: base, wantsWarnings: wantsWarnings
            )[0]
        }
        let others: [Findings] = try await check(
            rest.map { resources[$0] }, beside: resources, base: base, wantsWarnings: wantsWarnings)
        for (number, issues) in zip(rest, others) { findings[number] = issues }
        return findings
    }

    /// - Parameter all: the request's resources, if these are only some.
    private func check(
        _ resources: [KeptResource], beside all: [KeptResource]? = nil, base: String,
        wantsWarnings: Bool
    ) async throws(FHIRFailure) -> [Findings] {
        let budget = self.budget
        var findings: [Findings] = []
        defer {
            if db.settings.validation == .warn {
                let invalid = findings.count { $0.contains { $0.severity == .error } }
                db.settings.metrics.invalidAccepted.add(invalid)
            }
        }
        for resource in resources {
            var issues: Findings = basicIssues(of: resource, Self.validator, wantsWarnings, budget)
            if issues.contains(where: { $0.location.hasSuffix(".hash") }) {
                let lenient: ResourceValidator = try await validator(keepingHashesOf: resource)
                issues = basicIssues(of: resource, lenient, wantsWarnings, budget)
            }
            findings.append(issues)
            try reject(resource, findings[findings.count - 1])
        }
        let profiled = resources.indices.filter { Self.claimsProfile(.object(resources[$0].tree)) }
        for (number, issues) in try await impliedIssues(
            resources, beside: all ?? resources, wantsWarnings: wantsWarnings, base: base)
        { findings[number] += issues }
        guard !profiled.isEmpty else { return findings }
        let more = try await db.withView(base: base) { view in
            var validator: ProfileValidator = try Definitions(db).profileValidator(view)
            return try profiled.map { (number: Int) -> Findings in
                let resource: KeptResource = resources[number]
                // A security label must not wait for the release.
                let stored: JSONObject? =
                    try resource.isEdit ? view.resource(resource.key)?.tree : nil
                let isRelabelled: Bool =
                    resource.editsOnlyMeta(of: stored)
                    && stored?["meta"]?["profile"] == resource.tree["meta"]?["profile"]
                validator.needsRelease = db.settings.validation == .strict && !isRelabelled
                return try validator.validate(.object(resource.tree), budget: budget).issues
            }
        }
        for (number, found) in zip(profiled, more) {
            let issues: Findings = try await excusingRelabelling(found, of: resources[number])
            try reject(resources[number], issues, byProfile: true)
            // A mistyped profile would otherwise turn its checks off unnoticed.
            let isAlone = resources[number].entry == nil
            findings[number] += issues.filter {
                wantsWarnings || $0.severity == .error || isAlone && $0.isAboutClaimedProfile
            }
        }
        return findings
    }

    private func basicIssues(
        of resource: KeptResource, _ validator: ResourceValidator, _ wantsWarnings: Bool,
        _ budget: ValidationBudget
    ) -> Findings {
        validator.validate(
            .object(resource.tree), warnings: wantsWarnings, tolerated: resource.entry == nil,
            budget: budget
        ).issues
    }

    /// Checks resources against the profiles that the base requires. No flag of a member relaxes that.
    ///
    /// - Returns: the warnings, by key.
    func validate(_ resources: [KeptResource], against rules: BaseRules, base: String)
        async throws(FHIRFailure) -> [Bytes: Findings]
    {
        let bound: [KeptResource] = resources.filter { !rules.profiles(within: $0.tree).isEmpty }
        var found: [Bytes: Findings] = try await check(
            bound.filter { !$0.hasDocuments }, against: rules, base: base)
        for resource in bound where resource.hasDocuments {
            found[resource.key] = try await check(
                [resource], as: withContent(resource).tree, against: rules, base: base
            )[resource.key]
        }
        return found
    }

    /// - Parameter whole: the only resource, with its content in place.
    private func check(
        _ bound: [KeptResource], as whole: JSONObject? = nil, against rules: BaseRules, base: String
    ) async throws(FHIRFailure) -> [Bytes: Findings] {
        guard !bound.isEmpty else { return [:] }
        let budget: ValidationBudget = self.budget
        let found: [Findings] = try await db.asServer(.writeCheck).withView(base: base) { view in
            var validator: ProfileValidator = try Definitions(db).profileValidator(view)
            validator.required = rules.profiles(of:)
            return try bound.map { resource -> Findings in
                // A resource that is older than the rule must still be able to get a security label.
                if try resource.isEdit
                    && resource.editsOnlyMeta(of: view.resource(resource.key)?.tree)
                {
                    return []
                }
                let tree = JSONValue.object(whole ?? resource.tree)
                // A profile's checks skip the elements that do not fit R4.
                let basic: Findings =
                    db.settings.validation == .strict
                    ? [] : Self.validator.validate(tree, warnings: false, budget: budget).issues
                return try basic + validator.validate(tree, budget: budget).issues
            }
        }
        for (resource, issues) in zip(bound, found) {
            try reject(
                resource, issues, byProfile: true, required: rules.profiles(within: resource.tree))
        }
        return Dictionary(zip(bound.map(\.key), found)) { $1 }
    }

    /// By the index of the resource. Without `wantsWarnings`, it checks only QuestionnaireResponses, and a vital sign
    /// outside a transaction.
    private func impliedIssues(
        _ resources: [KeptResource], beside all: [KeptResource], wantsWarnings: Bool, base: String
    ) async throws(FHIRFailure) -> [(Int, Findings)] {
        let responses = Set(
            resources.indices.filter { Self.namesQuestionnaire(.object(resources[$0].tree)) })
        let checked = resources.indices.filter {
            wantsWarnings || responses.contains($0)
                || resources[$0].entry == nil
                    && VitalSigns.profile(of: .object(resources[$0].tree)) != nil
        }
        guard !checked.isEmpty else { return [] }
        @Sendable func unchecked(_ number: Int, _ cause: String) -> (Int, Findings) {
            let subject =
                responses.contains(number)
                ? "The answers were not checked" : "Implied profiles and codes were not checked"
            var issue = ValidationIssue(
                .warning, .processing, at: resources[number].type, "\(subject): \(cause)")
            issue.leavesAnswersUnchecked = responses.contains(number)
            return (number, [issue])
        }
        do {
            // The Questionnaire may just have been written at another member.
            return try await db.withView(base: base, linearizable: !responses.isEmpty) { view in
                // These checks must not fail a write, so they leave the request's budget alone.
                let budget =
                    db.impliedRulesBudget ?? ValidationBudget(limit: db.limits.validationStepsMax)
                let validator = try Definitions(db).profileValidator(view)
                for resource in all { validator.include(.object(resource.tree)) }
                return try checked.map { number -> (Int, Findings) in
                    do {
                        return (
                            number,
                            try validator.checkImpliedRules(
                                .object(resources[number].tree), budget: budget)
                        )
                    } catch let error as SearchError {
                        return unchecked(number, error.message)
                    }
                }
            }
        } catch {
            // The Questionnaire's partition may be unavailable while the patient's is not.
            guard !responses.isEmpty else { throw error }
            return checked.map { unchecked($0, error.diagnostics) }
        }
    }

    private func reject(
        _ resource: KeptResource, _ issues: [ValidationIssue], byProfile: Bool = false,
        required: [String] = []
    ) throws(FHIRFailure) {
        guard db.settings.validation == .strict || !required.isEmpty,
            let first = issues.first(where: { $0.severity == .error })
        else { return }
        db.settings.metrics.invalidRejected.add()
        var failure = FHIRFailure(
            first.code == .structure && !byProfile ? .invalidRequest : .brokenRule, .invalid,
            "\(first.location): \(first.message)", expression: first.location)
        failure.issues = issues.filter { $0.severity == .error }
        failure.issues += required.map {
            ValidationIssue(
                .information, .informational, at: resource.type,
                "This base requires the profile \($0).")
        }
        throw resource.located(failure)
    }

    private func checkUsable(_ resource: KeptResource) throws(FHIRFailure) {
        guard resource.type == "SearchParameter" else { return }
        for type in UnindexedParameters(definedBy: [resource.tree]).types.sorted() {
            // It takes a search away from every client of the type.
            try db.access.require(.all(.update, of: type))
        }
        if let problem = Parameter.problem(withDefinition: .object(resource.tree)) {
            var failure = FHIRFailure(
                .brokenRule, .invalid, "The SearchParameter cannot be active: \(problem)")
            failure.cause = problem.isCommon ? .onlyAsDraft : nil
            throw resource.located(failure)
        }
    }

    static func claimsProfile(_ resource: JSONValue) -> Bool {
        resource["meta"]?["profile"] != nil || holdsResource(resource, where: claimsProfile)
    }

    private static func namesQuestionnaire(_ resource: JSONValue) -> Bool {
        resource["questionnaire"] != nil || holdsResource(resource, where: namesQuestionnaire)
    }

    private static func holdsResource(_ resource: JSONValue, where test: (JSONValue) -> Bool)
        -> Bool
    {
        resource["contained"]?.array?.contains(where: test) == true
            || resource["entry"]?.array?.contains { $0["resource"].map(test) == true } == true
    }
}
