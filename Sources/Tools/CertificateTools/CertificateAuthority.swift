import Crypto
import Foundation
import SwiftASN1
import X509

/// A certificate and its private key.
struct KeyPair {
    var certificate: Certificate
    var key: Certificate.PrivateKey
}

/// A CA that issues certificates with P-256 keys.
struct CertificateAuthority {
    private static let day: TimeInterval = 86_400
    /// Certificates start this long ago, for hosts whose clocks are behind.
    private static let backdating: TimeInterval = 3600

    let pair: KeyPair

    /// A new self-signed CA. Its name gets a random suffix, so that it differs from the CA that it
    /// replaces in a rotation.
    init(name: String, now: Date) throws {
        let key = Certificate.PrivateKey(P256.Signing.PrivateKey())
        let suffix = String(UInt32.random(in: 0x1000_0000 ... .max), radix: 16)
        let subject = try DistinguishedName { CommonName("\(name) \(suffix)") }
        let extensions = try Certificate.Extensions {
            Critical(BasicConstraints.isCertificateAuthority(maxPathLength: 0))
            Critical(KeyUsage(keyCertSign: true, cRLSign: true))
            SubjectKeyIdentifier(hash: key.publicKey)
        }
        let certificate = try Certificate(
            version: .v3, serialNumber: Self.serialNumber(), publicKey: key.publicKey,
            notValidBefore: now - Self.backdating,
            notValidAfter: now + Double(CertificatePlan.daysMax) * Self.day, issuer: subject,
            subject: subject, extensions: extensions, issuerPrivateKey: key)
        pair = KeyPair(certificate: certificate, key: key)
    }

    /// An existing CA. Blocks: reads the files.
    init(certificateFile: String, keyFile: String, now: Date) throws(CertificateToolsError) {
        let certificate = try Self.read(certificateFile, "a certificate") {
            try Certificate(pemEncoded: $0)
        }
        let key = try Self.read(keyFile, "an unencrypted private key") {
            try Certificate.PrivateKey(pemEncoded: $0)
        }
        guard key.publicKey == certificate.publicKey else {
            throw CertificateToolsError("\(keyFile) is not the key of \(certificateFile)")
        }
        guard case .isCertificateAuthority? = try? certificate.extensions.basicConstraints else {
            throw CertificateToolsError("\(certificateFile) is not a CA certificate")
        }
        guard now < certificate.notValidAfter else {
            throw CertificateToolsError("the CA in \(certificateFile) has expired")
        }
        pair = KeyPair(certificate: certificate, key: key)
    }

    /// The certificate expires after `days`, or with the CA if that is earlier.
    func issue(
        commonName: String, alternativeNames: [GeneralName], usages: [ExtendedKeyUsage.Usage],
        days: Int, now: Date
    ) throws -> KeyPair {
        let key = Certificate.PrivateKey(P256.Signing.PrivateKey())
        let issuerKey = try pair.certificate.extensions.subjectKeyIdentifier?.keyIdentifier
        var seen: Set<GeneralName> = []
        let names = alternativeNames.filter { seen.insert($0).inserted }
        let extensions = try Certificate.Extensions {
            Critical(BasicConstraints.notCertificateAuthority)
            Critical(KeyUsage(digitalSignature: true))
            try ExtendedKeyUsage(usages)
            SubjectKeyIdentifier(hash: key.publicKey)
            if let issuerKey { AuthorityKeyIdentifier(keyIdentifier: issuerKey) }
            if !names.isEmpty { SubjectAlternativeNames(names) }
        }
        let certificate = try Certificate(
            version: .v3, serialNumber: Self.serialNumber(), publicKey: key.publicKey,
            notValidBefore: now - Self.backdating,
            notValidAfter: min(now + Double(days) * Self.day, pair.certificate.notValidAfter),
            issuer: pair.certificate.subject,
            subject: try DistinguishedName { CommonName(commonName) }, extensions: extensions,
            issuerPrivateKey: pair.key)
        return KeyPair(certificate: certificate, key: key)
    }

    /// The library's 20 random bytes may need a sign byte, which exceeds the limit of RFC 5280 §4.1.2.2.
    private static func serialNumber() -> Certificate.SerialNumber {
        let bytes: [UInt8] = (0..<16).map { _ in UInt8.random(in: 1 ... .max) }
        return Certificate.SerialNumber(bytes: bytes)
    }

    private static func read<Value>(
        _ path: String, _ content: String, parse: (String) throws -> Value
    ) throws(CertificateToolsError) -> Value {
        guard access(path, R_OK) == 0 else {
            throw CertificateToolsError("cannot read \(path): \(String(cString: strerror(errno)))")
        }
        let data = FileManager.default.contents(atPath: path) ?? Data()
        let bytes = data.dropFirst(data.starts(with: [0xEF, 0xBB, 0xBF]) ? 3 : 0)
        let text = String(decoding: bytes.filter { $0 != 0x0D }, as: UTF8.self)
        // The parser's message is dropped, because it might quote the key.
        guard let value = try? parse(text) else {
            throw CertificateToolsError("\(path) does not hold \(content) in PEM")
        }
        return value
    }
}
