import JSON
import JWTKit
import Primitives

/// Signs ES256 tokens for a local cluster, in place of an identity provider.
package struct LocalIssuer: Sendable {
    package struct Claims: Codable, Sendable {
        package var issuer: String
        package var audience: String
        package var subject: String
        package var scope: String
        package var patient: String?
        /// Seconds since 1970.
        package var expiry: Int

        package init(
            issuer: String, audience: String, subject: String, scope: String, patient: String?,
            expiry: Int
        ) {
            self.issuer = issuer
            self.audience = audience
            self.subject = subject
            self.scope = scope
            self.patient = patient
            self.expiry = expiry
        }

        private enum CodingKeys: String, CodingKey {
            case issuer = "iss"
            case audience = "aud"
            case subject = "sub"
            case expiry = "exp"
            case scope, patient
        }
    }

    private struct Payload: JWTPayload {
        var claims: Claims

        init(_ claims: Claims) { self.claims = claims }
        init(from decoder: any Decoder) throws { claims = try Claims(from: decoder) }
        func encode(to encoder: any Encoder) throws { try claims.encode(to: encoder) }
        func verify(using algorithm: some JWTAlgorithm) {}
    }

    private let key: ES256PrivateKey

    /// With a new key.
    package init() { key = ES256PrivateKey() }

    /// Blocks: reads a PEM file.
    package init(keyFile path: String) throws(BearerError) {
        let bytes: [UInt8]
        do { bytes = try KeySetSource.readFile(path) } catch {
            throw BearerError("cannot read \(path): \(error)")
        }
        // Without a byte order mark, carriage returns and blank lines.
        let lines = bytes.drop { $0 >= 0x80 }.split { $0 == 0x0A || $0 == 0x0D }
        let pem = String(decoding: Array(lines.joined(separator: [0x0A])), as: UTF8.self)
        guard let key = try? ES256PrivateKey(pem: pem) else {
            throw BearerError(
                "\(path) is not a P-256 private key in PEM form; `spinectl fhir keygen` creates one"
            )
        }
        self.key = key
    }

    package var privateKeyPEM: String { key.pemRepresentation + "\n" }

    private var coordinates: (x: String, y: String) {
        let point = key.parameters ?? ("", "")
        func url(_ text: String) -> String {
            Base64.url.encode(Base64.standard.decode(leniently: text) ?? [])
        }
        return (url(point.x), url(point.y))
    }

    /// Derived from the public key, so that the PEM file is all that `token` needs.
    private var keyID: String { String(coordinates.x.prefix(16)) }

    /// The JSON Web Key Set of its public key.
    package var keySet: [UInt8] {
        let jwk: JSONValue = [
            "kty": "EC", "crv": "P-256", "alg": "ES256", "use": "sig", "kid": .string(keyID),
            "x": .string(coordinates.x), "y": .string(coordinates.y),
        ]
        return (["keys": [jwk]] as JSONValue).serialized(.pretty) + [0x0A]
    }

    package func token(_ claims: Claims) async throws -> String {
        let id = JWKIdentifier(string: keyID)
        return try await JWTKeyCollection().add(ecdsa: key, kid: id).sign(Payload(claims), kid: id)
    }
}
