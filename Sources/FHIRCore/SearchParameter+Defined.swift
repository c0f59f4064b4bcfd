extension SearchParameter {
    /// Whether R4 defines the parameter, so that ignoring it would change what a request means.
    ///
    /// Modifiers (`patient:missing`) and chains (`patient.name`) count as their first part. The
    /// resource type, case and surrounding spaces are disregarded: `AllergyIntolerance?subject=x`
    /// and `Patient?birthDate=1970` are mistakes, and must not return every resource.
    package static func isDefinedInR4(_ name: String) -> Bool {
        let code = name.unicodeScalars.drop { $0 == " " }.prefix {
            !":. [".unicodeScalars.contains($0)
        }
        return definedCodes.contains(String(String.UnicodeScalarView(code)).lowercased())
    }

    private static let definedCodes = Set(
        SearchCodeTable.text.split(whereSeparator: \.isWhitespace).map { $0.lowercased() })
}
