/// A terminology request that cannot be served.
package struct TerminologyError: Error, Equatable, Sendable, CustomStringConvertible {
    /// The raw values are codes of the R4 value set `issue-type`.
    package enum Kind: String, Sendable {
        /// A bad parameter or a malformed definition.
        case invalid
        case notFound = "not-found"
        /// One of `TerminologyLimits` was exceeded.
        case tooCostly = "too-costly"
        case notSupported = "not-supported"
    }

    package var kind: Kind
    package var message: String

    package init(_ kind: Kind, _ message: String) {
        self.kind = kind
        self.message = message
    }

    package var description: String { message }

    static func notLoaded(_ type: String, _ canonical: Canonical) -> Self {
        Self(.notFound, "\(type) \(canonical) is not loaded.")
    }
}

/// Exceeding a limit is an error of kind `tooCostly`.
package enum TerminologyLimits {
    /// Value sets that import one another.
    package static let importDepthMax = 16
    /// The imports followed for one request.
    package static let importsMax = 256
    /// The concepts examined for one expansion, over all rules, filters and imports.
    package static let expansionStepsMax = 1_000_000
    /// The codes in one response. Larger expansions are read in pages.
    package static let pageCodesMax = 10_000
    /// The codings of one `$validate-code` request.
    package static let codingsMax = 100
}
