import Foundation
import NIOSSL

/// The certificates of a CA file. As in etcd, an intermediate CA is trusted without its root.
///
/// BoringSSL ends a chain only at a self-signed certificate or at one with explicit trust settings,
/// and NIOSSL does not expose `X509_V_FLAG_PARTIAL_CHAIN`. Intermediates are therefore given the
/// settings that `openssl x509 -addtrust` writes. BoringSSL checks neither the validity period nor
/// the CA flag of such a trust anchor, so both are checked here.
struct TrustedAuthorities: Sendable {
    private struct Entry {
        var certificate: NIOSSLCertificate
        /// The same certificate with trust settings; nil unless it is an intermediate CA.
        var anchor: NIOSSLCertificate?
    }

    /// `X509_CERT_AUX` in DER: trusted for serverAuth and clientAuth (1.3.6.1.5.5.7.3.1 and .2).
    private static let trustSettings: [UInt8] = [
        0x30, 0x16, 0x30, 0x14,
        0x06, 0x08, 0x2B, 0x06, 0x01, 0x05, 0x05, 0x07, 0x03, 0x01,
        0x06, 0x08, 0x2B, 0x06, 0x01, 0x05, 0x05, 0x07, 0x03, 0x02,
    ]

    let file: String
    private(set) var certificates: [CertificateFields] = []
    private var entries: [Entry] = []

    /// Blocks: reads the file.
    init(file: String) throws(TransportSecurityError) {
        self.file = file
        for certificate in try CertificateFiles.certificates(in: file) {
            do {
                var entry = Entry(certificate: certificate)
                if let fields = CertificateFields(der: try certificate.toDERBytes()) {
                    certificates.append(fields)
                    if fields.isIntermediateCA { entry.anchor = try Self.anchor(fields.der) }
                }
                entries.append(entry)
            } catch {
                throw TransportSecurityError(
                    "cannot use a CA certificate in \(file): \(ErrorText.describe(error))")
            }
        }
    }

    /// When the first CA expires, in seconds since the Unix epoch.
    var expiry: Int? { entries.map(\.certificate.notValidAfter).min() }

    /// - Parameter now: seconds since the Unix epoch.
    /// - Returns: the trust roots, and the period around `now` in which they stay the same.
    func trustRoots(at now: Int) -> (roots: NIOSSLTrustRoots, period: Range<Int>) {
        var changes: [Int] = []
        let certificates = entries.map { entry in
            guard let anchor = entry.anchor else { return entry.certificate }
            let (start, end) = (anchor.notValidBefore, anchor.notValidAfter + 1)
            changes += [start, end]
            return start <= now && now < end ? anchor : entry.certificate
        }
        let start = changes.filter { $0 <= now }.max() ?? .min
        let end = changes.filter { $0 > now }.min() ?? .max
        return (.certificates(certificates), start..<end)
    }

    private static func anchor(_ der: [UInt8]) throws -> NIOSSLCertificate? {
        let body = Data(der + trustSettings).base64EncodedString(
            options: [.lineLength64Characters, .endLineWithLineFeed])
        let pem =
            "-----BEGIN TRUSTED CERTIFICATE-----\n\(body)\n-----END TRUSTED CERTIFICATE-----\n"
        // Only `fromPEMBytes` and `fromPEMFile` read trust settings, and only for the first block.
        return try NIOSSLCertificate.fromPEMBytes(Array(pem.utf8)).first
    }
}
