import FHIRPath
import FHIRSchema
import JSON

/// Validates resources against the base definitions of FHIR R4 4.0.1.
///
/// It has no mutable state, so threads can share one. The first validator in a process loads the
/// schema and compiles the invariants: create it at startup to keep that out of a request.
package struct ResourceValidator: Sendable {
    /// Validation stops at this many errors. Warnings beyond this many are dropped.
    package static let issuesMax = 100
    /// Elements within elements. A deeper element is an error and is not examined.
    package static let depthMax = 64
    /// Longer text from the resource is cut when a message quotes it.
    package static let quotedCharactersMax = 80
    /// The limit that R4 sets for `string` and the types derived from it.
    package static let stringCharactersMax = 1_048_576

    private let rules = RuleTable.r4
    private let hasWrongHash: (@Sendable (JSONObject) -> Bool)?

    /// - Parameter hasWrongHash: compares an Attachment's `hash` with its `data`. This target has no SHA-1.
    package init(hasWrongHash: (@Sendable (JSONObject) -> Bool)? = nil) {
        self.hasWrongHash = hasWrongHash
    }

    /// - Parameters:
    ///   - warnings: false skips the checks that can only warn, which is faster.
    ///   - tolerated: checks the rules of `ValidationIssue.isTolerated` even without `warnings`.
    ///   - budget: once it is exhausted, validation stops with a `tooCostly` error.
    package func validate(
        _ resource: JSONValue, warnings: Bool = true, tolerated: Bool = false,
        budget: ValidationBudget = ValidationBudget()
    ) -> ValidationResult {
        var walker = Walker(rules: rules, reportsWarnings: warnings, budget: budget)
        walker.checksTolerated = warnings || tolerated
        walker.hasWrongHash = hasWrongHash
        walker.checkResource(resource, isContained: false)
        walker.checkNarrativeLinks()
        return walker.result
    }
}

/// The state of one validation. It visits each element once, guided by the schema; its extensions
/// in the other files hold the checks.
struct Walker {
    let rules: RuleTable
    let reportsWarnings: Bool
    let budget: ValidationBudget
    private var isOverBudget = false
    var path = ElementPath()
    var scope = ResourceScope()
    /// The innermost Bundle around the current element.
    var bundle: BundleScope?
    /// An invariant has hit a FHIRPath limit. The resource is rejected, so no more are evaluated.
    var hasExceededLimit = false
    private(set) var errors: [ValidationIssue] = []
    private var warnings: [ValidationIssue] = []
    var checksTolerated = false
    var hasWrongHash: ((JSONObject) -> Bool)?
    var tolerated: [ValidationIssue] = []
    var narrativeLinks = NarrativeLinkTargets()

    init(rules: RuleTable, reportsWarnings: Bool, budget: ValidationBudget) {
        self.rules = rules
        self.reportsWarnings = reportsWarnings
        self.budget = budget
    }

    /// Whether validation stops.
    var isFull: Bool { isOverBudget || errors.count >= ResourceValidator.issuesMax }

    /// Counts one element, and notices when this or any other work has exhausted the budget.
    mutating func visit(textBytes: Int) {
        budget.charge(1 + textBytes / FHIRPathLimits.bytesPerStep)
        isOverBudget = budget.isExhausted
    }

    var result: ValidationResult {
        if isOverBudget {
            let issue = ValidationIssue(
                severity: .error, code: .tooCostly, location: path.root,
                message: budget.exhaustedMessage)
            return ValidationResult(issues: errors + [issue])
        }
        var issues = errors + tolerated + warnings
        if isFull || max(warnings.count, tolerated.count) >= ResourceValidator.issuesMax {
            issues.append(
                ValidationIssue(
                    severity: .information, code: .tooCostly, location: path.root,
                    message: "Only the first \(ResourceValidator.issuesMax) "
                        + "\(isFull ? "errors" : "warnings") are listed. Fix them and try again."))
        }
        return ValidationResult(issues: issues)
    }

    /// As `report`, for a rule that writes tolerate.
    mutating func tolerate(
        _ code: ValidationIssue.Code, at child: @autoclosure () -> String? = nil,
        _ message: @autoclosure () -> String
    ) {
        guard checksTolerated, tolerated.count < ResourceValidator.issuesMax else { return }
        tolerated.append(
            ValidationIssue(.error, code, at: path.location(child: child()), message()).tolerated)
    }

    /// Records an issue at the current element or at a child of it.
    mutating func report(
        _ code: ValidationIssue.Code, severity: ValidationIssue.Severity = .error,
        at child: @autoclosure () -> String? = nil, _ message: @autoclosure () -> String
    ) {
        let isError = severity == .error
        guard isError ? !isFull : reportsWarnings && warnings.count < ResourceValidator.issuesMax
        else { return }
        let issue = ValidationIssue(
            severity: severity, code: code, location: path.location(child: child()),
            message: message())
        if isError { errors.append(issue) } else { warnings.append(issue) }
    }
}
