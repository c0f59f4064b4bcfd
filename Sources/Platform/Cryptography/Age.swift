import Foundation
import Primitives

package enum AgeError: Error, Equatable, Sendable, CustomStringConvertible {
    case wrongIdentity
    case malformed(String)
    case crypto(CryptoError)

    package var description: String {
        switch self {
        case .wrongIdentity: "it is not sealed to any of the identities given"
        case .malformed(let reason): "not a valid age file: \(reason)"
        case .crypto(let error): error.description
        }
    }
}

/// The age v1 file format (https://c2sp.org/age) with X25519 recipients, for files that fit in memory.
package enum Age {
    /// Stanzas in one header. Each costs a key exchange per identity.
    package static let recipientsMax = 32

    private static let versionLine = "age-encryption.org/v1"
    private static let wrapInfo = "age-encryption.org/v1/X25519"
    private static let chunkBytes = 64 << 10
    private static let headerBytesMax = 64 << 10

    package static func encrypt(_ text: Bytes, to recipients: [AgeRecipient]) throws(CryptoError)
        -> Bytes
    {
        precondition(1...recipientsMax ~= recipients.count, "\(recipients.count) recipients")
        let fileKey = try Crypto.randomBytes(16)
        var header = versionLine + "\n"
        for recipient in recipients {
            let ephemeral = try CurveKey(.x25519, secret: try Crypto.randomBytes(32))
            let share = try ephemeral.publicKey()
            var body: Bytes = []
            try wrapping(try ephemeral.sharedSecret(with: recipient.bytes), share, recipient)
                .seal(fileKey[...], nonce: ChaChaPoly.nonce(counter: 0), into: &body)
            header +=
                "-> X25519 \(Base64.standard.encode(share))\n\(Base64.standard.encode(body))\n"
        }
        header += "---"
        var file = Bytes(
            "\(header) \(Base64.standard.encode(try mac(Bytes(header.utf8), fileKey)))\n".utf8)
        let nonce = try Crypto.randomBytes(16)
        let chunks = max(1, (text.count + chunkBytes - 1) / chunkBytes)
        file.reserveCapacity(file.count + 16 + text.count + chunks * ChaChaPoly.tagBytes)
        file += nonce
        let cipher = try payloadCipher(fileKey, nonce)
        for chunk in 0..<chunks {
            try cipher.seal(
                text[(chunk * chunkBytes)...].prefix(chunkBytes),
                nonce: ChaChaPoly.nonce(counter: UInt64(chunk), isLast: chunk == chunks - 1),
                into: &file)
        }
        return file
    }

    package static func decrypt(_ file: Bytes, with identities: [AgeIdentity]) throws(AgeError)
        -> Bytes
    {
        let header = try Header(file)
        guard let fileKey = try unwrap(header.stanzas, identities) else { throw .wrongIdentity }
        guard file.count >= header.end + 16 + ChaChaPoly.tagBytes else {
            throw .malformed("the payload is truncated")
        }
        let cipher: ChaChaPoly
        let expected: Bytes
        do throws(CryptoError) {
            expected = try mac(Bytes(file[..<header.authenticatedEnd]), fileKey)
            cipher = try payloadCipher(fileKey, Bytes(file[header.end..<header.end + 16]))
        } catch {
            throw .crypto(error)
        }
        guard Crypto.areEqual(expected, header.mac) else {
            throw .malformed("the header's MAC does not match")
        }
        var text: Bytes = []
        text.reserveCapacity(file.count)
        var (rest, counter) = (file[(header.end + 16)...], UInt64(0))
        while !rest.isEmpty {
            let chunk = rest.prefix(chunkBytes + ChaChaPoly.tagBytes)
            rest = rest.dropFirst(chunk.count)
            let nonce = ChaChaPoly.nonce(counter: counter, isLast: rest.isEmpty)
            guard counter == 0 || chunk.count > ChaChaPoly.tagBytes,
                cipher.open(chunk, nonce: nonce, into: &text)
            else { throw .malformed("chunk \(counter) is altered or truncated") }
            counter += 1
        }
        return text
    }

    private static func unwrap(
        _ stanzas: [Header.Stanza], _ identities: [AgeIdentity]
    ) throws(AgeError) -> Bytes? {
        for stanza in stanzas {
            for identity in identities {
                let cipher: ChaChaPoly
                do throws(CryptoError) {
                    let secret = try CurveKey(.x25519, secret: identity.secret)
                        .sharedSecret(with: stanza.share)
                    cipher = try wrapping(secret, stanza.share, identity.recipient)
                } catch {
                    throw .crypto(error)
                }
                var key: Bytes = []
                if cipher.open(stanza.body[...], nonce: ChaChaPoly.nonce(counter: 0), into: &key) {
                    return key
                }
            }
        }
        return nil
    }

    private static func wrapping(
        _ secret: Bytes, _ share: Bytes, _ recipient: AgeRecipient
    ) throws(CryptoError) -> ChaChaPoly {
        try ChaChaPoly(
            key: try Crypto.hkdf(key: secret, salt: share + recipient.bytes, info: wrapInfo))
    }

    private static func payloadCipher(_ fileKey: Bytes, _ nonce: Bytes) throws(CryptoError)
        -> ChaChaPoly
    {
        try ChaChaPoly(key: try Crypto.hkdf(key: fileKey, salt: nonce, info: "payload"))
    }

    private static func mac(_ header: Bytes, _ fileKey: Bytes) throws(CryptoError) -> Bytes {
        try Crypto.hmacSHA256(key: try Crypto.hkdf(key: fileKey, salt: [], info: "header"), header)
    }

    private struct Header {
        struct Stanza {
            var share: Bytes
            var body: Bytes
        }

        /// Those of type X25519. The format requires readers to ignore other types.
        var stanzas: [Stanza] = []
        var mac: Bytes
        var authenticatedEnd: Int
        var end = 0

        init(_ file: Bytes) throws(AgeError) {
            var rest = file.prefix(headerBytesMax)
            func line() throws(AgeError) -> String {
                guard let end = rest.firstIndex(of: 0x0A),
                    rest[..<end].allSatisfy({ 0x20...0x7E ~= $0 })
                else { throw .malformed("the header is truncated or is not text") }
                defer { rest = rest[(end + 1)...] }
                return String(decoding: rest[..<end], as: UTF8.self)
            }
            guard try line() == versionLine else { throw .malformed("it is not of version 1") }
            var next = try line()
            while next.hasPrefix("-> ") {
                let words = next.dropFirst(3).split(
                    separator: " ", omittingEmptySubsequences: false)
                var body = ""
                repeat {
                    next = try line()
                    body += next
                } while next.count == 64
                guard next.count < 64, !words.contains(""),
                    let decoded = Base64.standard.decode(body.utf8)
                else {
                    throw .malformed("a recipient stanza is invalid")
                }
                next = try line()
                guard words[0] == "X25519" else { continue }
                guard words.count == 2, let share = Base64.standard.decode(words[1].utf8),
                    share.count == 32,
                    decoded.count == 32
                else { throw .malformed("an X25519 stanza is invalid") }
                stanzas.append(Stanza(share: share, body: decoded))
                guard stanzas.count <= recipientsMax else {
                    throw .malformed("it has more than \(recipientsMax) recipients")
                }
            }
            guard next.hasPrefix("--- "), let mac = Base64.standard.decode(next.dropFirst(4).utf8),
                mac.count == 32
            else { throw .malformed("the header has no MAC") }
            self.mac = mac
            end = rest.startIndex
            authenticatedEnd = end - 1 - next.count + 3
        }
    }
}
