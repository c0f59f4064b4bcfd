import Primitives
import FHIRValidation
import AccessModel
import JSON

/// The claims of an access token (RFC 9068) whose signature, issuer and audience have been checked.
package final class VerifiedToken: Equatable, Sendable {
    /// The difference that is allowed between this node's clock and the issuer's.
    package static let leewaySeconds = 30.0
    /// It must fit in a version's author.
    private static let actorBytesMax = 254

    /// The issuer's prefix and the subject.
    package let actor: String
    package let grant: SMARTGrant
    /// The cluster's roles, on the records API. Empty for a FHIR base.
    package let recordsRoles: Set<String>
    /// The client and the user, for the audit log, as far as the token names them.
    package let parties: AuditDetail
    /// `parties` with the roles and organisations of the scopes, for a request that states no organisation.
    package let caller: AuditDetail
    /// Seconds since 1970.
    package let expiry: Double
    private let notBefore: Double

    init(claims: JSONValue, issuer: Issuer, base: String = "fhir") throws(BearerError) {
        try issuer.checkConditions(claims, base: base)
        // RFC 7800 §3, RFC 8705 §3 and RFC 9449 §7.2. Accepting it would make a stolen token usable without its key.
        guard claims[present: "cnf"] == nil else {
            throw BearerError(
                "The token is bound to a key (cnf), and this server checks no proof of possession. Ask the issuer for a bearer token"
            )
        }
        guard let expiry = Self.seconds(claims["exp"]),
            let notBefore = Self.seconds(claims[present: "nbf"] ?? 0)
        else {
            throw BearerError("The token needs an expiry (exp), and exp and nbf must be numbers")
        }
        let subjectBytesMax = Self.actorBytesMax - issuer.actorPrefix.utf8.count
        guard
            let subject = issuer.subjectClaims.compactMap({ Issuer.claim($0, in: claims) }).first?
                .string,
            (1...subjectBytesMax).contains(subject.utf8.count),
            subject.unicodeScalars.allSatisfy({ $0.properties.generalCategory != .control })
        else {
            throw BearerError(
                "The token needs a \(issuer.subjectClaims.joined(separator: " or ")) of at most \(subjectBytesMax) bytes, without control characters"
            )
        }
        actor = issuer.actorPrefix + subject
        let words: [String] = base == Audience.records ? issuer.words(in: claims) : []
        recordsRoles = Set(words.flatMap { issuer.recordsRoles[$0] ?? [] })
        let sources: [AuditDetail.Field: [String]] = [
            .client: issuer.clientClaims, .fhirUser: issuer.userClaims, .name: issuer.nameClaims,
            .role: issuer.roleClaims, .organisation: issuer.organisationClaims,
        ]
        parties = sources.reduce(into: AuditDetail()) { parties, source in
            parties[source.key] = source.value.map { Issuer.texts(Issuer.claim($0, in: claims)) }
                .first { !$0.isEmpty }?.joined(separator: ",")
        }
        var grant = SMARTGrant(
            scope: issuer.scopes(in: claims), patient: try Self.patient(in: claims, issuer))
        grant.namesPatientByNumber = issuer.namesPatientByNumber
        self.grant = grant
        caller = AuditDetail(claimed: parties, roles: [], grant, statedOrganisation: nil)
        self.expiry = expiry
        self.notBefore = notBefore
    }

    package static func == (a: VerifiedToken, b: VerifiedToken) -> Bool {
        (a.actor, a.grant, a.parties, a.expiry, a.notBefore)
            == (b.actor, b.grant, b.parties, b.expiry, b.notBefore)
            && a.recordsRoles == b.recordsRoles
    }

    /// - Parameter now: seconds since 1970.
    func checkPeriod(at now: Double) throws(BearerError) {
        guard now < expiry + Self.leewaySeconds else { throw BearerError("The token has expired") }
        guard now >= notBefore - Self.leewaySeconds else {
            throw BearerError("The token is not valid yet (nbf)")
        }
    }

    private static func patient(in claims: JSONValue, _ issuer: Issuer) throws(BearerError)
        -> String?
    {
        guard let claim = Issuer.claim(issuer.patientClaim, in: claims) else { return nil }
        let text = claim.string ?? ""
        if issuer.namesPatientByNumber {
            let number = text.filter { $0 != " " }
            guard NHSNumber.isValid(number) else {
                throw BearerError("The token's \(issuer.patientClaim) claim is not an NHS number")
            }
            return number
        }
        let id = String(text.trimmingPrefix("Patient/"))
        guard isResourceID(id) else {
            throw BearerError("The token's \(issuer.patientClaim) claim is not a FHIR id")
        }
        return id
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
