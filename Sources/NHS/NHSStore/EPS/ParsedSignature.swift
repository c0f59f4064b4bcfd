import Cryptography
import NHSRecords
import Synchronization

/// The content of an order's `signature.data`.
///
/// Each step of a prescription, and the review of its exceptions, verifies the same signature. That its value was made
/// for its digest with its certificate's key depends on nothing but this text, so recent such findings are kept. The
/// order's digest, the chain, the times and revocation are no part of this.
struct ParsedSignature {
    private struct Finding: Sendable {
        let name: [UInt8]
        let algorithm: XMLSignature.Algorithm
        let digest: [UInt8]
        /// `TrustedSigner` limits how many are kept.
        weak var signer: TrustedSigner?
    }

    /// A further finding replaces the one in its slot.
    private static let recentMax: Int = 8_192
    private static let recent = Mutex<[Finding?]>([Finding?](repeating: nil, count: recentMax))

    let algorithm: XMLSignature.Algorithm
    let digest: [UInt8]
    /// In DER, the signer's first. Never empty.
    let certificates: [[UInt8]]
    /// One with exactly these certificates.
    let signer: TrustedSigner?
    /// `SignatureValue`; nil if it has been verified.
    let unverifiedValue: [UInt8]?
    /// The SHA-256 of the text.
    private let name: [UInt8]

    init(_ data: String) throws(SignatureFault) {
        let hash: [UInt8] = try XMLSignature.Algorithm.rs256.digest(of: [UInt8](data.utf8))
        let slot: Int = Self.slot(of: hash)
        let found: Finding? = Self.recent.withLock { $0[slot] }
        name = hash
        if let found, found.name == hash, let known = found.signer {
            algorithm = found.algorithm
            digest = found.digest
            certificates = known.encoded
            signer = known
            unverifiedValue = nil
        } else {
            let xml = try XMLSignature(base64: data)
            algorithm = xml.algorithm
            digest = xml.digest
            certificates = xml.certificates
            signer = TrustedSigner.known(xml.certificates)
            unverifiedValue = xml.value
        }
    }

    /// - Parameter trusted: it has this signature's certificates, and its key has made the value.
    func noteVerified(by trusted: TrustedSigner) {
        let finding = Finding(name: name, algorithm: algorithm, digest: digest, signer: trusted)
        let slot: Int = Self.slot(of: name)
        Self.recent.withLock { $0[slot] = finding }
    }

    private static func slot(of name: [UInt8]) -> Int {
        (Int(name[0]) * 256 + Int(name[1])) % recentMax
    }
}

extension XMLSignature.Algorithm {
    var signatureHash: SignatureHash { self == .rs1 ? .sha1 : .sha256 }

    func digest(of content: [UInt8]) throws(SignatureFault) -> [UInt8] {
        do throws(CryptoError) {
            if self == .rs256 { return try Crypto.sha256(content) }
            return try signatureHash.digest(of: content)
        } catch {
            throw SignatureFault("\(error)")
        }
    }
}
