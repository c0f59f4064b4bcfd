/// The names of R4's search parameters.
package enum SearchParameter {
    /// Whether R4 defines the parameter, so that ignoring it would change what a request means.
    ///
    /// Modifiers (`patient:missing`) and chains (`patient.name`) count as their first part. The
    /// resource type, case and surrounding spaces are disregarded: `AllergyIntolerance?subject=x`
    /// and `Patient?birthDate=1970` are mistakes, and must not return every resource.
    package static func isDefinedInR4(_ name: String) -> Bool {
        lowercasedCodes.contains(code(in: name).lowercased())
    }

    /// A parameter's name without its modifier or chain.
    static func code(in name: String) -> String {
        let code = name.unicodeScalars.drop { $0 == " " }.prefix {
            !":. [".unicodeScalars.contains($0)
        }
        return String(String.UnicodeScalarView(code))
    }

    static let definedCodes = SearchCodeTable.text.split(whereSeparator: \.isWhitespace)
        .map(String.init)
    private static let lowercasedCodes = Set(definedCodes.map { $0.lowercased() })
}
