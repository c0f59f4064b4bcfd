import Cryptography
import JSON
import Primitives

/// The public keys of a JSON Web Key Set (RFC 7517) that can verify a token.
struct KeySet: Sendable {
    /// The accepted algorithms. With `none` or an HMAC, a client could sign its own tokens.
    enum Algorithm: String, CaseIterable, Sendable {
        case rs256 = "RS256"
        case rs384 = "RS384"
        case rs512 = "RS512"
        case ps256 = "PS256"
        case ps384 = "PS384"
        case ps512 = "PS512"
        case es256 = "ES256"
        case es384 = "ES384"

        static var names: String { allCases.map(\.rawValue).joined(separator: ", ") }
    }

    struct Key: Sendable {
        let id: String?
        /// Those that fit its type, or the one that its `alg` names.
        let algorithms: [Algorithm]
        fileprivate let material: PublicKey
    }

    private(set) var keys: [Key] = []
    /// Why each of the other keys was skipped. A provider may publish encryption keys in the same set.
    private(set) var skipped: [String] = []

    init(_ bytes: [UInt8]) throws(BearerError) {
        let json: JSONValue
        do {
            json = try JSONParser.parse(
                bytes.withoutByteOrderMark)
        } catch {
            throw BearerError(
                #"it is not JSON (\#(error)); expected a JSON Web Key Set, {"keys": [...]}"#
            )
        }
        guard let listed = json["keys"]?.array else {
            throw BearerError(#"it has no array "keys"; expected a JSON Web Key Set"#)
        }
        for (number, jwk) in listed.enumerated() {
            do { keys.append(try Self.key(jwk)) } catch { skipped.append("key \(number) \(error)") }
        }
    }

    private static func key(_ jwk: JSONValue) throws(BearerError) -> Key {
        guard jwk[present: "d"] == nil else {
            throw BearerError("is a private key; publish only public keys")
        }
        guard jwk[present: "use"] == nil || jwk["use"] == "sig",
            jwk["key_ops"]?.array?.contains("verify") != false
        else { throw BearerError("is not for signatures") }
        func member(_ name: String) -> String { jwk[name]?.string ?? "" }
        func number(_ name: String) -> Bytes {
            Base64.url.decode(leniently: member(name))
                ?? Base64.standard.decode(leniently: member(name)) ?? []
        }
        let material: PublicKey?
        let fitting: [Algorithm]
        switch (member("kty"), member("crv")) {
        case ("RSA", _):
            fitting = [.rs256, .rs384, .rs512, .ps256, .ps384, .ps512]
            material = PublicKey(modulus: number("n"), exponent: number("e"))
        case ("EC", "P-256"):
            fitting = [.es256]
            material = PublicKey(.p256, x: number("x"), y: number("y"))
        case ("EC", "P-384"):
            fitting = [.es384]
            material = PublicKey(.p384, x: number("x"), y: number("y"))
        default: throw BearerError("is neither RSA nor EC on P-256 or P-384")
        }
        guard let material else {
            throw BearerError("is malformed, or an RSA key of fewer than 2048 bits")
        }
        let algorithms = fitting.filter {
            jwk[present: "alg"] == nil || member("alg") == $0.rawValue
        }
        guard !algorithms.isEmpty else {
            throw BearerError("has an alg that is not accepted for it")
        }
        return Key(id: jwk["kid"]?.string, algorithms: algorithms, material: material)
    }

    /// A token without `kid` names a key only if one key alone has its algorithm.
    func keys(id: String?, algorithm: Algorithm) -> [Key] {
        let fitting = keys.filter {
            $0.algorithms.contains(algorithm) && (id == nil || $0.id == id)
        }
        return id == nil && fitting.count > 1 ? [] : fitting
    }

    /// - Parameter message: the token up to its second dot.
    static func isSigned(_ message: Bytes, signature: Bytes, by key: Key, with algorithm: Algorithm)
        -> Bool
    {
        let digest: PublicKey.Digest =
            switch algorithm {
            case .rs256, .ps256, .es256: .sha256
            case .rs384, .ps384, .es384: .sha384
            case .rs512, .ps512: .sha512
            }
        return key.material.accepts(
            signature, of: message, digest: digest,
            isPSS: [.ps256, .ps384, .ps512].contains(algorithm))
    }
}
