import AccessModel
import JSON

/// The claims of an access token (RFC 9068) whose signature, issuer and audience have been checked.
package struct VerifiedToken: Equatable, Sendable {
    /// The difference that is allowed between this node's clock and the issuer's.
    static let leewaySeconds = 30.0
    /// With `jwt:`, it fits in a version's author.
    static let subjectBytesMax = 250

    /// `jwt:` and the claim `sub`, or else `client_id`.
    package let actor: String
    package let grant: SMARTGrant
    /// Seconds since 1970.
    package let expiry: Double
    private let notBefore: Double

    init(claims: JSONValue, issuer: String, audience: String, base: String = "fhir")
        throws(BearerError)
    {
        guard claims["iss"] == .string(issuer) else {
            throw BearerError("The token's issuer (iss) is not this server's --fhir-issuer")
        }
        let expected = Audience.of(base: base, configured: audience)
        guard (claims["aud"]?.array ?? [claims["aud"] ?? .null]).contains(.string(expected)) else {
            throw BearerError(
                expected == audience
                    ? "The token's audience (aud) is not this server's --fhir-audience"
                    : "The token's audience (aud) is not this base's, \(expected)")
        }
        guard let expiry = Self.seconds(claims["exp"]),
            let notBefore = Self.seconds(claims["nbf"] ?? 0)
        else {
            throw BearerError("The token needs an expiry (exp), and exp and nbf must be numbers")
        }
        guard let subject = (claims["sub"] ?? claims["client_id"])?.string,
            (1...Self.subjectBytesMax).contains(subject.utf8.count),
            subject.unicodeScalars.allSatisfy({ $0.properties.generalCategory != .control })
        else {
            throw BearerError(
                "The token needs a sub or client_id of at most \(Self.subjectBytesMax) bytes, without control characters"
            )
        }
        let patient = claims["patient"].map { String(($0.string ?? "").trimmingPrefix("Patient/")) }
        guard patient.map({ Self.isResourceID($0) }) ?? true else {
            throw BearerError("The token's patient claim is not a FHIR id")
        }
        // Some providers use `scp`, and some an array.
        let scope = claims["scope"] ?? claims["scp"]
        let scopes = scope?.string ?? scope?.array?.compactMap(\.string).joined(separator: " ")
        actor = "jwt:" + subject
        grant = SMARTGrant(scope: scopes ?? "", patient: patient)
        self.expiry = expiry
        self.notBefore = notBefore
    }

    /// - Parameter now: seconds since 1970.
    func checkPeriod(at now: Double) throws(BearerError) {
        guard now < expiry + Self.leewaySeconds else { throw BearerError("The token has expired") }
        guard now >= notBefore - Self.leewaySeconds else {
            throw BearerError("The token is not valid yet (nbf)")
        }
    }

    private static func isResourceID(_ text: String) -> Bool {
        (1...64).contains(text.utf8.count)
            && text.allSatisfy {
                $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "-" || $0 == ".")
            }
    }

    private static func seconds(_ claim: JSONValue?) -> Double? {
        guard case .number(let text)? = claim, let value = Double(text), value.isFinite else {
            return nil
        }
        return value
    }
}
