import Primitives

/// An age X25519 public key, `age1…`.
package struct AgeRecipient: Hashable, Sendable, CustomStringConvertible {
    let bytes: Bytes

    init(bytes: Bytes) { self.bytes = bytes }

    package init(parsing typed: String) throws(KeyError) {
        let text = KeyText.trimmed(typed)
        if text.uppercased().hasPrefix("AGE-SECRET-KEY-") {
            throw KeyError(
                "a recipient is the public key (age1…), and this is a secret identity; "
                    + "`age-keygen -y FILE` prints the public key")
        }
        guard let bytes = Bech32.decode(text, prefix: "age"), bytes.count == 32 else {
            throw KeyError(
                "a recipient is an X25519 public key of 62 characters (age1…) from age-keygen, and "
                    + "this one is mistyped or of another kind")
        }
        do throws(CryptoError) {
            _ = try CurveKey(.x25519, secret: try Crypto.randomBytes(32)).sharedSecret(with: bytes)
        } catch {
            throw KeyError("the recipient is not a usable X25519 public key: \(error)")
        }
        self.bytes = bytes
    }

    package var description: String { Bech32.encode(bytes, prefix: "age") }
}

/// An age X25519 private key, `AGE-SECRET-KEY-1…`.
package struct AgeIdentity: Sendable, CustomStringConvertible {
    private static let prefix = "age-secret-key-"

    let secret: Bytes
    package let recipient: AgeRecipient

    package init(secret: Bytes) throws(CryptoError) {
        self.secret = secret
        recipient = AgeRecipient(bytes: try CurveKey(.x25519, secret: secret).publicKey())
    }

    /// Names the key without revealing it.
    package var description: String { "the identity of \(recipient)" }

    /// The identities in a file that `age-keygen` wrote.
    package static func parse(file: Bytes) throws(KeyError) -> [AgeIdentity] {
        var identities: [AgeIdentity] = []
        for (number, line) in try KeyText.lines(file) {
            if line.hasPrefix("age-encryption.org/") || line.hasPrefix("-----BEGIN AGE") {
                throw KeyError("it is encrypted; decrypt it first, as in --identity <(age -d FILE)")
            }
            // age-keygen prints this line on standard error, which a redirect may have captured.
            if line.hasPrefix("Public key: ") { continue }
            if line.hasPrefix("age1") {
                throw KeyError("line \(number) is a public key; an identity is AGE-SECRET-KEY-1…")
            }
            guard let secret = Bech32.decode(line, prefix: prefix), secret.count == 32,
                let identity = try? AgeIdentity(secret: secret)
            else {
                throw KeyError(
                    "line \(number) is not an X25519 identity (AGE-SECRET-KEY-1…), or is mistyped")
            }
            identities.append(identity)
        }
        guard !identities.isEmpty else {
            throw KeyError("it holds no identity (AGE-SECRET-KEY-1…)")
        }
        return identities
    }
}
