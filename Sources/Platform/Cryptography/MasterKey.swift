import TextFiles
import Foundation
import Primitives

/// The operator's key for encryption at rest. It seals only a directory's data keys. Printing it shows its fingerprint.
package struct MasterKey: Sendable, CustomStringConvertible, CustomReflectable {
    private static let keyBytes = 32
    private static let saltBytes = 32

    private let secret: Bytes
    /// 16 hexadecimal digits that identify the key, and are safe to publish.
    package let fingerprint: String

    package var description: String { fingerprint }
    package var customMirror: Mirror { Mirror(self, children: ["fingerprint": fingerprint]) }

    /// - Parameter file: 32 raw bytes, or their hexadecimal or base64 form as `KeyText` accepts it.
    package init(file: Bytes) throws(KeyError) {
        secret = try Self.parse(file)
        do throws(CryptoError) {
            let digest = try Crypto.hkdf(key: secret, salt: [], info: "spine fingerprint")
            fingerprint = Hex.encode(digest.prefix(8))
        } catch {
            throw KeyError("cannot be used, because libcrypto is not usable: \(error)")
        }
    }

    /// Whether the text is a key in hexadecimal or base64.
    package static func isSpelledOut(in text: String) -> Bool { decode(text)?.count == keyBytes }

    /// Returns a random salt, the ciphertext and its tag.
    package func seal(_ text: Bytes) throws(CryptoError) -> Bytes {
        let salt = try Crypto.randomBytes(Self.saltBytes)
        return try cipher(salt: salt).seal(text, counter: 0, prefix: salt)
    }

    /// nil if another key has sealed it, or it was altered.
    package func open(_ sealed: Bytes) throws(CryptoError) -> Bytes? {
        try cipher(salt: Bytes(sealed.prefix(Self.saltBytes)))
            .open(sealed.dropFirst(Self.saltBytes), counter: 0)
    }

    private func cipher(salt: Bytes) throws(CryptoError) -> AESGCM {
        try AESGCM(key: try Crypto.hkdf(key: secret, salt: salt, info: "spine keyring"))
    }

    private static func parse(_ file: Bytes) throws(KeyError) -> Bytes {
        if file.count == keyBytes { return file }
        // A raw key to which an editor or `echo` has added a line end. 32 printable characters before a line end are
        // a password or a shorter key.
        let (head, tail) = (Bytes(file.prefix(keyBytes)), Bytes(file.dropFirst(keyBytes)))
        if tail == [0x0A] || tail == [0x0D, 0x0A], !head.allSatisfy({ (0x20...0x7E).contains($0) })
        {
            return head
        }
        let form: String =
            "a key is 32 bytes: raw, as 64 hexadecimal digits or in base64 (openssl rand -hex 32)"
        if let fault = TextFile.fault(in: file) {
            throw KeyError("has \(file.count) bytes, and \(fault); \(form)")
        }
        let lines = try KeyText.lines(file).map(\.text)
        let decoded = decode(lines.joined())
        if let decoded, decoded.count == keyBytes { return decoded }
        let found =
            if lines.isEmpty {
                "is empty"
            } else if let decoded {
                "encodes \(decoded.count) bytes"
            } else {
                "has \(file.count) bytes that are neither hexadecimal nor base64"
            }
        throw KeyError("\(found); \(form)")
    }

    private static func decode(_ text: String) -> Bytes? {
        let lower = text.lowercased()
        if let bytes = Hex.decode(lower.hasPrefix("0x") ? String(lower.dropFirst(2)) : lower) {
            return bytes
        }
        // Also the URL alphabet, and without padding (RFC 4648 §5).
        let standard = String(text.map { $0 == "-" ? "+" : $0 == "_" ? "/" : $0 })
        let padding = String(repeating: "=", count: (4 - standard.count % 4) % 4)
        return Data(base64Encoded: standard + padding).map(Bytes.init)
    }
}
