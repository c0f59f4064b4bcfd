import AccessModel
import FHIRCore
import FHIRDatabase
import FHIRProfiles
import FHIRSearch
import FHIRValidation
import JSON
import RecordModel

extension FHIRService {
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
        let budget = Validation(db).budget
        let profiles = call.values("profile").compactMap(\.string)
        let base: String = call.request.base
        if mode == "delete" {
            return try await db.withAuditedView(base: base, for: .read) { view in
                var issues: [ValidationIssue] = []
                let stored = try call.instance(in: view)
                if settings.checksReferences,
                    let other = try view.referrer(of: stored.record.key)
                {
                    issues.append(
                        ValidationIssue(
                            .error, .processing, at: stored.key.type,
                            "\(other) refers to it."))
                }
                return FHIRAnswer(status: 200, body: ValidationResult(issues).operationOutcome)
            }
        }
        let given: JSONValue =
            if let sent { sent } else {
                try await db.withAuditedView(base: base, for: .read) {
                    try call.instance(in: $0).rendered
                }
            }
        let resource: JSONValue = try await db.followingLinks(in: given, base: base)
        return try await db.withAuditedView(base: base, for: .read) { view in
            if let type = call.type { _ = try KeptResource.checked(resource, type: type) }
            var issues = Validation.validator.validate(resource, budget: budget).issues.map(
                \.enforced)
            if resource["resourceType"] == "SearchParameter",
                let problem = Parameter.problem(withDefinition: resource)
            {
                issues.append(
                    ValidationIssue(
                        mode == "create" || mode == "update" ? .error : .warning, .processing,
                        at: "SearchParameter",
                        "It cannot be active on this server: \(problem)."))
            }
            if mode == "update",
                resource["id"] == nil || call.id.map({ resource["id"] != .string($0) }) == true
            {
                issues.append(
                    ValidationIssue(
                        .error, .value, at: "\(call.type ?? "Resource").id",
                        "An update needs the id of its URL."))
            }
            var validator = try view.profileValidator()
            validator.required = try view.rules().profiles(of:)
            let more = try validator.validate(resource, profiles: profiles, budget: budget).issues
            issues += more.filter { $0.code != .tooCostly || !issues.contains($0) }
            issues += try view.profileValidator().checkImpliedRules(
                resource, budget: budget
            ).map(
                \.enforced
            ).filter { !issues.contains($0) }
            let ordered =
                issues.filter { $0.severity == .error } + issues.filter { $0.severity != .error }
            return FHIRAnswer(status: 200, body: ValidationResult(ordered).operationOutcome)
        }
    }

}
