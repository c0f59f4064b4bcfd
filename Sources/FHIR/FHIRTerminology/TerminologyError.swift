import JSON

/// A terminology request that cannot be served, or one finding of an operation.
package struct TerminologyError: Error, Equatable, Sendable, CustomStringConvertible {
    /// The raw values are codes of the R4 value set `issue-type`.
    package enum Kind: String, Sendable {
        /// A bad parameter or a malformed definition.
        case invalid
        case notFound = "not-found"
        /// One of `TerminologyLimits` was exceeded.
        case tooCostly = "too-costly"
        case notSupported = "not-supported"
        case codeInvalid = "code-invalid"
        case businessRule = "business-rule"
        case processing
        case exception
    }

    package var kind: Kind
    package var message: String
    /// The element of the request or of a definition that is at fault.
    package var expression: String?
    /// A code of HL7's code system `tx-issue-type`.
    var detail: String
    /// The code system, if the cause is that it is not loaded.
    var missingSystem: Canonical?

    package init(_ kind: Kind, _ message: String) {
        self.init(kind, kind == .invalid ? "invalid-data" : kind.rawValue, message)
    }

    init(_ kind: Kind, _ detail: String, at expression: String? = nil, _ message: String) {
        (self.kind, self.detail, self.expression, self.message) = (
            kind, detail, expression, message
        )
    }

    package var description: String { message }

    /// The issue's `details.coding`.
    package var details: JSONValue? {
        [["system": "http://hl7.org/fhir/tools/CodeSystem/tx-issue-type", "code": .string(detail)]]
    }

    /// Returns an issue of an OperationOutcome.
    package func issue(severity: String = "error") -> JSONValue {
        .compact([
            "severity": .string(severity), "code": .string(kind.rawValue),
            "details": .compact(["coding": details, "text": .string(message)]),
            "expression": expression.map { [.string($0)] },
        ])
    }

    func at(_ expression: String?) -> Self {
        var located: Self = self
        located.expression = expression
        return located
    }

    static func notLoaded(_ type: String, _ canonical: Canonical) -> Self {
        var error = Self(.notFound, "\(type) \(canonical) is not loaded.")
        if type == "CodeSystem" { error.missingSystem = canonical }
        return error
    }

    static func incomplete(_ system: Canonical) -> Self {
        var error = Self(.notFound, "CodeSystem \(system) is loaded only in part.")
        error.missingSystem = system
        return error
    }

    static func unknownCode(_ code: String, in system: Canonical, kind: Kind = .codeInvalid) -> Self
    {
        Self(kind, "invalid-code", "CodeSystem \(system) has no code '\(code)'.")
    }
}

/// Exceeding a limit is an error of kind `tooCostly`.
package enum TerminologyLimits {
    /// Value sets that import one another.
    package static let importDepthMax = 16
    /// The imports followed for one value set.
    package static let importsMax = 256
    /// The concepts and rows examined for one operation, over all rules, filters and imports.
    package static let stepsMax = 20_000_000
    /// The codes in one response. Larger expansions are read in pages.
    package static let pageCodesMax = 10_000
    /// The codings of one `$validate-code` or `$translate` request.
    package static let codingsMax = 100
    /// The values of a parameter that can repeat, other than `tx-resource`, and the words of a filter.
    package static let valuesMax = 256
}

/// Counts work against `TerminologyLimits.stepsMax`.
struct Meter {
    private var steps: Int = 0

    mutating func charge(_ count: Int) throws(TerminologyError) {
        steps += count
        guard steps <= TerminologyLimits.stepsMax else {
            throw TerminologyError(
                .tooCostly,
                "The request examines more than \(TerminologyLimits.stepsMax) concepts. "
                    + "Use a value set with fewer or simpler rules.")
        }
    }
}
