/// Why a token was not accepted, or a key cannot be used. It never quotes a token or a private key.
package struct BearerError: Error, Equatable, Sendable, CustomStringConvertible {
    package var description: String
    /// The token could not be checked, and may be valid.
    package var isUnavailable = false

    init(_ description: String, isUnavailable: Bool = false) {
        self.description = description
        self.isUnavailable = isUnavailable
    }

    static let unknownIssuer = BearerError(
        "The token's issuer (iss) is not this server's --fhir-issuer, nor in its --fhir-issuers-file"
    )
}
