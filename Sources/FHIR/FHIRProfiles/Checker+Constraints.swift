import FHIRPath
import FHIRTerminology
import FHIRValidation
import JSON

extension Checker {
    /// The stack of one FHIRPath evaluation, in levels of `ProfileLimits.checkDepthMax`.
    private static let evaluationLevels = 12

    /// A constraint must evaluate to true, so an empty result fails (R4 "Conformance Rules").
    func checkConstraints(_ node: FHIRNode, _ constraints: [ProfileElement.Constraint]) throws {
        for constraint in constraints {
            let rule = "The rule \(constraint.key)"
            let severity: ValidationIssue.Severity =
                constraint.json["severity"] == "warning" ? .warning : .error
            if case .success(let parsed) = constraint.expression, parsed.lacksContent(at: node) {
                reportLackOfContent(for: rule, severity: severity, at: node)
                continue
            }
            let verdict: Verdict = try testing(givesError: severity == .error) {
                try holds(constraint.expression, on: node, rule: rule)
            }
            if verdict == .no {
                report(
                    .invariant, severity: severity, at: node,
                    "\(rule) is not met: \(constraint.json["human"]?.string ?? "")")
            }
        }
    }

    /// Such a rule fails. Otherwise a Binary could evade it by its size.
    func reportLackOfContent(
        for rule: String, severity: ValidationIssue.Severity = .error, at node: FHIRNode
    ) {
        findings.isIncomplete = true
        report(
            .tooLong, severity: severity, at: node,
            "\(rule) could not be checked: \(ValidationIssue.lackOfContent)")
    }

    /// Evaluates a condition, and warns if that is not possible.
    func holds(
        _ expression: Result<FHIRPathExpression, FHIRPathError>, on node: FHIRNode, rule: String,
        variables: [String: FHIRPathCollection] = [:]
    ) throws -> Verdict {
        let result = try evaluate(at: node, rule: rule, variables: variables) {
            try expression.get().evaluateBoolean(on: node, in: $0) == true
        }
        return result.map { Verdict($0) } ?? .unknown
    }

    /// Runs an evaluation with the hooks for terminology and profiles. nil follows a warning.
    func evaluate<Value>(
        at node: FHIRNode, rule: String, variables: [String: FHIRPathCollection] = [:],
        _ body: (FHIRPathEnvironment) throws -> Value
    ) throws -> Value? {
        // Hooks cannot throw, so their errors are kept until the evaluation ends.
        var hookError: (any Error)?
        var missing: String?
        func answer(_ subject: String, _ test: () throws -> Verdict) -> Bool {
            guard hookError == nil else { return false }
            do {
                let verdict = try test()
                if verdict == .unknown {
                    missing = "\(subject) needs definitions that are not loaded"
                }
                return verdict == .yes
            } catch {
                hookError = error
                return false
            }
        }
        var environment = FHIRPathEnvironment(now: now)
        environment.variables = variables
        environment.stepLimit = ProfileLimits.constraintStepsMax
        environment.reportSteps = budget.charge
        environment.memberOf = { item, url in
            answer(url) { Verdict(try self.membership(of: item.json, in: url)) }
        }
        environment.conformsTo = { item, url in
            answer(url) {
                try self.nested(levels: Self.evaluationLevels) { try self.conforms(item, to: url) }
            }
        }
        environment.resolve = { reference in
            missing = "it follows a reference to a resource that is not included"
            return FHIRNode.placeholder(forReference: reference)
        }
        environment.htmlChecks = { Narrative.check($0).problem == nil }

        try charge()
        var value: Value?
        do {
            value = try body(environment)
        } catch let error as FHIRPathError {
            if error.kind == .limit, hookError == nil {
                throw Stop(message: "\(rule) is too costly to check: \(error).")
            }
            missing = error.description
        }
        if let hookError { throw hookError }
        guard let missing else { return value }
        skip(.processing, at: node, "\(rule) could not be checked: \(missing).")
        return nil
    }
}
