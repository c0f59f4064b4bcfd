// Initializers for validators in other targets; the memberwise ones are internal.

extension ValidationIssue {
    package init(_ severity: Severity, _ code: Code, at location: String, _ message: String) {
        self.init(severity: severity, code: code, location: location, message: message)
    }
}

extension ValidationResult {
    package init(_ issues: [ValidationIssue]) { self.init(issues: issues) }
}
