/// Binds a token to one FHIR base. SMART App Launch 2 has a token's `aud` name the base URL.
package enum Audience {
    /// Takes the place of a base's name for the tokens of `spine.v1.Records`.
    package static let records = "records"

    /// The `aud` for a base: `configured` itself for `fhir`. For another, `configured` with `/BASE` in place of a final
    /// `/fhir`, or else after it.
    ///
    /// - Parameter configured: `--fhir-audience`.
    package static func of(base: String, configured: String) -> String {
        guard base != "fhir" else { return configured }
        let trimmed = configured.dropLast(configured.hasSuffix("/") ? 1 : 0)
        let isMounted = trimmed.hasSuffix("/fhir") && !trimmed.hasSuffix("//fhir")
        return "\(trimmed.dropLast(isMounted ? "/fhir".count : 0))/\(base)"
    }
}
