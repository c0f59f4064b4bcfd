import Primitives

/// An Ed25519 public key. Its text form is `ed25519:` and 64 hexadecimal digits.
package struct Signer: Hashable, Sendable, CustomStringConvertible {
    private static let label = "ed25519:"
    /// The DER of a SubjectPublicKeyInfo up to the key (RFC 8410, section 4).
    private static let derPrefix: Bytes = [
        0x30, 0x2A, 0x30, 0x05, 0x06, 0x03, 0x2B, 0x65, 0x70, 0x03, 0x21, 0x00,
    ]

    let bytes: Bytes

    init(bytes: Bytes) { self.bytes = bytes }

    package init?(parsing typed: String) {
        var text = KeyText.trimmed(typed).lowercased()[...]
        if text.hasPrefix(Self.label) { text = text.dropFirst(Self.label.count) }
        guard let bytes = Hex.decode(String(text)), bytes.count == 32 else { return nil }
        self.bytes = bytes
    }

    /// The keys in a file: one per line, or one in PEM as `openssl pkey -pubout` writes it.
    package static func parse(file: Bytes) throws(KeyError) -> [Signer] {
        if let der = try KeyText.pem("PUBLIC KEY", in: file) {
            guard der.count == derPrefix.count + 32, der.starts(with: derPrefix) else {
                throw KeyError("its public key is not an Ed25519 key")
            }
            return [Signer(bytes: Bytes(der.suffix(32)))]
        }
        var signers: [Signer] = []
        for (number, line) in try KeyText.lines(file) {
            guard let signer = Signer(parsing: line) else {
                throw KeyError("line \(number) is not a public key (ed25519: and 64 hex digits)")
            }
            signers.append(signer)
        }
        guard !signers.isEmpty else { throw KeyError("it holds no public key") }
        return signers
    }

    package var description: String { Self.label + Hex.encode(bytes) }

    package func signed(_ message: Bytes, with signature: Bytes) -> Bool {
        (try? CurveKey(.ed25519, publicKey: bytes))?.accepts(signature, of: message) ?? false
    }
}

/// An Ed25519 private key.
package struct SigningKey: Sendable, CustomStringConvertible {
    /// The DER of a PKCS #8 key up to its seed (RFC 8410, section 7).
    private static let derPrefix: Bytes = [
        0x30, 0x2E, 0x02, 0x01, 0x00, 0x30, 0x05, 0x06, 0x03, 0x2B, 0x65, 0x70, 0x04, 0x22, 0x04,
        0x20,
    ]

    package let seed: Bytes
    package let signer: Signer
    package var succession = KeySuccession()
    /// Loading it costs as much as a signature.
    private let key: CurveKey

    package init(seed: Bytes) throws(CryptoError) {
        self.seed = seed
        key = try CurveKey(.ed25519, secret: seed)
        signer = Signer(bytes: try key.publicKey())
    }

    package static func generate() throws(CryptoError) -> SigningKey {
        try SigningKey(seed: try Crypto.randomBytes(32))
    }

    package static func parse(file: Bytes) throws(KeyError) -> SigningKey {
        guard let der = try KeyText.pem("PRIVATE KEY", in: file), der.count == derPrefix.count + 32,
            der.starts(with: derPrefix), let key = try? SigningKey(seed: Bytes(der.suffix(32)))
        else {
            throw KeyError(
                "it is not an unencrypted Ed25519 key in PEM; make one with "
                    + "`openssl genpkey -algorithm ed25519`")
        }
        return key
    }

    /// Names the key without revealing it.
    package var description: String { "the signing key of \(signer)" }

    package func signature(of message: Bytes) throws(CryptoError) -> Bytes {
        try key.signature(of: message)
    }
}
