import Cryptography
import FHIRDatabase
import Primitives
import RPC

/// Compares a request's body with its `Content-Digest` and `Repr-Digest` (RFC 9530).
///
/// No request has a part of its representation, so both fields cover the body as it was sent, with its content coding.
/// The request's task awaits each use before the next.
final class BodyDigests: @unchecked Sendable {
    struct Claim: Equatable {
        let field: String
        let algorithm: RunningDigest.Algorithm
        let digest: Bytes
    }

    private let claims: [Claim]
    private var running: [RunningDigest.Algorithm: RunningDigest] = [:]

    /// nil if the request has neither field.
    init?(_ fields: MessageHeaders) throws(FHIRFailure) {
        guard
            fields.contains(.contentDigest) || fields.contains(.reprDigest)
                || fields.contains(.trailer)
        else { return nil }
        var claims: [Claim] = []
        for name: MessageHeaders.Name in [.contentDigest, .reprDigest] {
            if HeaderElement.list(fields[.trailer]).contains(where: {
                $0.name == name.text.lowercased()
            }) {
                throw FHIRFailure(
                    400, .notSupported, "Trailers are not read. Send \(name.text) as a header")
            }
            if let text = fields[name] { claims += try Self.claims(text, of: name.text) }
        }
        self.claims = claims
        do {
            for claim in claims { running[claim.algorithm] = try RunningDigest(claim.algorithm) }
        } catch { throw FHIRFailure(wrapping: error) }
    }

    /// Reads a dictionary of byte sequences (RFC 8941 §3.2). Other algorithms are skipped, as long as one is known.
    static func claims(_ text: String, of field: String) throws(FHIRFailure) -> [Claim] {
        var found: [Claim] = []
        for member in HeaderElement.split(text, at: ",") {
            let parts = member.utf8.prefix { $0 != UInt8(ascii: ";") }
                .split(separator: UInt8(ascii: ":"), omittingEmptySubsequences: false)
                .map { String(decoding: $0, as: UTF8.self) }
            guard parts.count == 3, parts[0].hasSuffix("="), parts[2].isEmpty,
                let digest = Base64.standard.decode(leniently: parts[1])
            else {
                throw FHIRFailure(400, .value, "\(field) must have the form sha-256=:BASE64:")
            }
            let known: [String: RunningDigest.Algorithm] = [
                "sha-256=": .sha256, "sha-512=": .sha512,
            ]
            guard let algorithm = known[parts[0].lowercased()] else { continue }
            found.append(Claim(field: field, algorithm: algorithm, digest: digest))
        }
        guard !found.isEmpty else {
            throw FHIRFailure(400, .notSupported, "\(field) must have sha-256 or sha-512")
        }
        return found
    }

    /// - Throws: at the last piece, if the body has another digest.
    func add(_ piece: Bytes, isLast: Bool) throws(FHIRFailure) {
        var found: [RunningDigest.Algorithm: Bytes] = [:]
        do {
            for (algorithm, digest) in running {
                try digest.update(piece)
                if isLast { found[algorithm] = try digest.finish() }
            }
        } catch { throw FHIRFailure(wrapping: error) }
        guard isLast, let wrong = claims.first(where: { found[$0.algorithm] != $0.digest }) else {
            return
        }
        throw FHIRFailure(
            400, .value,
            "Not done: the body does not match its \(wrong.field), so it may have been damaged on the way. "
                + "The digest covers the bytes that are sent, after any compression")
    }
}
