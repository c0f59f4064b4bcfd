import JSON

/// One finding of the validator.
package struct ValidationIssue: Equatable, Sendable, CustomStringConvertible {
    package enum Severity: String, Sendable { case error, warning, information }

    /// The codes of the R4 value set `issue-type` that the validator uses.
    package enum Code: String, Sendable {
        case structure, required, value, invariant, informational, processing
        case codeInvalid = "code-invalid"
        case notFound = "not-found"
        case tooLong = "too-long"
        case tooCostly = "too-costly"
    }

    package var severity: Severity
    package var code: Code
    /// FHIRPath, such as `Patient.name[0].given[1]` or `Observation.value.ofType(Quantity).code`.
    /// For a missing or unknown element, the path ends with its name.
    package var location: String
    /// The cause and the remedy. It can quote the resource, so do not write it to a log.
    package var message: String
    /// A warning that `$validate` reports as an error. Stored resources may have it, so writes accept it.
    package var isTolerated = false
    /// The answers of a QuestionnaireResponse were not checked.
    package var leavesAnswersUnchecked: Bool = false

    /// The cause, in the message about a rule that met a marker.
    package static let lackOfContent: String =
        "it needs Binary.data, which is fetched only up to 16 MiB."
    package var isLackOfContent: Bool { code == .tooLong && message.contains(Self.lackOfContent) }

    /// As `$validate` reports it.
    package var enforced: ValidationIssue {
        isTolerated ? ValidationIssue(.error, code, at: location, message) : self
    }

    package var tolerated: ValidationIssue {
        ValidationIssue(
            severity: .warning, code: code, location: location, message: message, isTolerated: true)
    }

    package var description: String { "\(severity.rawValue) at \(location): \(message)" }
}

package struct ValidationResult: Equatable, Sendable {
    /// Errors first, then warnings, each in the order found.
    package var issues: [ValidationIssue]

    package var errors: [ValidationIssue] { issues.filter { $0.severity == .error } }
    /// True if there is no error. Warnings never make a resource invalid.
    package var isValid: Bool { !issues.contains { $0.severity == .error } }

    /// An OperationOutcome with the issues. It must have one, so an empty result says so.
    package var operationOutcome: JSONValue {
        let entries = issues.map { issue -> JSONValue in
            [
                "severity": .string(issue.severity.rawValue), "code": .string(issue.code.rawValue),
                "diagnostics": .string("\(issue.location): \(issue.message)"),
                "expression": [.string(issue.location)],
            ]
        }
        let none: JSONValue = [
            "severity": "information", "code": "informational", "diagnostics": "No issues found.",
        ]
        return [
            "resourceType": "OperationOutcome", "issue": .array(entries.isEmpty ? [none] : entries),
        ]
    }
}

/// Text from the resource for a message: cut to a limit, with control characters escaped.
func quoted(_ text: String, by quote: Unicode.Scalar = "'") -> String {
    var result = String(quote)
    for (count, scalar) in text.unicodeScalars.enumerated() {
        if count == ResourceValidator.quotedCharactersMax {
            result += "..."
            break
        }
        if scalar.value < 0x20 || scalar.value == 0x7F || scalar == quote {
            let hex = String(scalar.value, radix: 16)
            result += "\\u" + String(repeating: "0", count: 4 - hex.count) + hex
        } else {
            result.unicodeScalars.append(scalar)
        }
    }
    return result + String(quote)
}

/// A list of alternatives for a message, cut to a limit.
func listed(_ names: [String]) -> String {
    let shownMax = 12
    let rest = names.count > shownMax ? " and \(names.count - shownMax) more" : ""
    return names.prefix(shownMax).joined(separator: ", ") + rest
}
