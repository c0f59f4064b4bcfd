import TextFiles
import Cryptography
import Foundation

/// A certificate and its private key.
typealias KeyPair = (certificate: X509Certificate, key: PrivateKey)

/// A CA that issues certificates with P-256 keys.
struct CertificateAuthority {
    enum Usage: String { case serverAuth, clientAuth }

    private static let day = 86_400
    /// Certificates start this long ago, for hosts whose clocks are behind.
    private static let backdating = 3600

    let pair: KeyPair

    /// A new self-signed CA. Its name gets a random suffix, so that it differs from the CA that it
    /// replaces in a rotation.
    init(name: String, now: Date) throws {
        let suffix = String(UInt32.random(in: 0x1000_0000 ... .max), radix: 16)
        pair = try Self.pair(
            "\(name) \(suffix)", days: CertificatePlan.daysMax, now: now, issuer: nil,
            [
                ("basicConstraints", "critical,CA:TRUE,pathlen:0"),
                ("keyUsage", "critical,keyCertSign,cRLSign"),
            ])
    }

    /// An existing CA. Blocks: reads the files.
    init(certificateFile: String, keyFile: String, now: Date) throws(CertificateToolsError) {
        let certificate = try Self.read(
            certificateFile, "a certificate", parse: X509Certificate.init(pem:))
        let key = try Self.read(keyFile, "an unencrypted private key", parse: PrivateKey.init)
        guard certificate.belongs(to: key) else {
            throw CertificateToolsError("\(keyFile) is not the key of \(certificateFile)")
        }
        guard certificate.isAuthority else {
            throw CertificateToolsError("\(certificateFile) is not a CA certificate")
        }
        guard !certificate.hasExpired(at: Int(now.timeIntervalSince1970)) else {
            throw CertificateToolsError("the CA in \(certificateFile) has expired")
        }
        pair = (certificate, key)
    }

    /// The certificate expires after `days`, or with the CA if that is earlier.
    ///
    /// - Parameter alternativeNames: such as `DNS:localhost`, without commas.
    func issue(
        commonName: String, alternativeNames: [String], usages: [Usage], days: Int, now: Date
    ) throws -> KeyPair {
        var seen: Set<String> = []
        let names = alternativeNames.filter { seen.insert($0).inserted }
        var extensions: [X509Certificate.Extension] = [
            ("basicConstraints", "critical,CA:FALSE"), ("keyUsage", "critical,digitalSignature"),
            ("extendedKeyUsage", usages.map(\.rawValue).joined(separator: ",")),
        ]
        if !names.isEmpty { extensions.append(("subjectAltName", names.joined(separator: ","))) }
        return try Self.pair(commonName, days: days, now: now, issuer: pair, extensions)
    }

    private static func pair(
        _ commonName: String, days: Int, now: Date, issuer: KeyPair?,
        _ extensions: [X509Certificate.Extension]
    ) throws -> KeyPair {
        let (key, seconds) = (try PrivateKey(), Int(now.timeIntervalSince1970))
        let certificate = try X509Certificate(
            commonName: commonName, key: key, start: seconds - backdating,
            end: seconds + days * day, extensions: extensions, issuer: issuer)
        return (certificate, key)
    }

    private static func read<Value>(
        _ path: String, _ content: String, parse: ([UInt8]) -> Value?
    ) throws(CertificateToolsError) -> Value {
        let text: String
        do { text = try TextFile.read(path, bytesMax: 16 << 20) } catch {
            throw CertificateToolsError("\(error)")
        }
        guard let value = parse(Array(text.utf8)) else {
            throw CertificateToolsError("\(path) does not hold \(content) in PEM")
        }
        return value
    }
}
