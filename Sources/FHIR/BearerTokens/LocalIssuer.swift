import TextFiles
import Cryptography
import JSON
import Primitives

/// Signs ES256 tokens for a local cluster, in place of an identity provider.
package struct LocalIssuer {
    package struct Claims: Sendable {
        package var issuer: String
        package var audience: String
        package var subject: String
        package var scope: String
        package var patient: String?
        package var organisation: String?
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
    }

    private let key: PrivateKey
    private let coordinates: (x: String, y: String)

    /// With a new key.
    package init() throws { try self.init(PrivateKey(), from: "the new key") }

    /// Blocks: reads a PEM file.
    package init(keyFile path: String) throws(BearerError) {
        let text: String
        do { text = try TextFile.read(path, bytesMax: KeyText.fileBytesMax) } catch {
            throw BearerError("\(error)")
        }
        try self.init(PrivateKey(pem: Array(text.utf8)), from: path)
    }

    private init(_ key: PrivateKey?, from source: String) throws(BearerError) {
        guard let key, let point = key.p256Point else {
            throw BearerError(
                "\(source) is not a P-256 private key in PEM form; `spinectl fhir keygen` creates one"
            )
        }
        self.key = key
        coordinates = (Base64.url.encode(point.x), Base64.url.encode(point.y))
    }

    package func privateKeyPEM() throws -> String { try key.pem() }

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

    package func token(_ claims: Claims) throws -> String {
        let header: JSONValue = ["alg": "ES256", "typ": "JWT", "kid": .string(keyID)]
        var payload = JSONObject([
            "iss": .string(claims.issuer), "aud": .string(claims.audience),
            "sub": .string(claims.subject), "scope": .string(claims.scope),
            "exp": .number(String(claims.expiry)),
        ])
        if let patient = claims.patient { payload["patient"] = .string(patient) }
        payload["organisation"] = claims.organisation.map(JSONValue.string)
        let signed = [header, .object(payload)].map { Base64.url.encode($0.serialized()) }
            .joined(separator: ".")
        return signed + "." + Base64.url.encode(try key.es256Signature(of: Bytes(signed.utf8)))
    }
}
