import TextFiles
import Cryptography
import Foundation
import SpineFHIR

/// Signs prescriptions with a key in memory. It is a product of its own because it links OpenSSL (`libssl-dev`).
public struct PEMSigner: PrescriptionSigner {
    private static let keyBitsMin = 2048
    private static let fileBytesMax = 1 << 20

    /// The prescriber's certificate, then any intermediates, in DER.
    public let certificates: [Data]
    /// A closure, so that printing the signer cannot show the key.
    private let loadKey: @Sendable () throws -> PrivateKey

    /// - Parameters:
    ///   - key: an RSA key of at least 2048 bits, in PEM and without a password.
    ///   - certificates: the key's certificate and any intermediates, in PEM.
    /// - Throws: `invalidArgument`, also if no certificate belongs to the key.
    public init(key: String, certificates: String) throws(FHIRError) {
        let parsed = try Self.parse(key)
        var (own, others) = ([Data](), [Data]())
        for block in certificates.matches(
            of: /-----BEGIN CERTIFICATE-----([^-]*)(?:-----END CERTIFICATE-----)?/)
        {
            guard let certificate = X509Certificate(pem: Array(block.0.utf8)),
                let der = Data(base64Encoded: String(block.1.filter { !$0.isWhitespace }))
            else { throw FHIRError(.invalidArgument, "a signing certificate is damaged") }
            if certificate.belongs(to: parsed) { own.append(der) } else { others.append(der) }
        }
        guard own.count == 1 else {
            throw FHIRError(
                .invalidArgument,
                "one certificate in PEM must belong to the signing key, but \(own.count) do")
        }
        self.certificates = own + others
        loadKey = { try Self.parse(key) }
    }

    /// Reads them from files of up to 1 MiB, which may be the same file.
    public init(keyFile: String, certificateFile: String) throws(FHIRError) {
        try self.init(key: Self.text(of: keyFile), certificates: Self.text(of: certificateFile))
    }

    /// Signs with the key.
    public func signature(of data: Data, using algorithm: SigningAlgorithm) throws -> Data {
        Data(try loadKey().rsaSignature(of: Array(data), usesSHA1: algorithm == .rsaSHA1))
    }

    private static func parse(_ text: String) throws(FHIRError) -> PrivateKey {
        guard let key = PrivateKey(pem: Array(text.utf8)) else {
            throw FHIRError(.invalidArgument, "the signing key must be in PEM, without a password")
        }
        guard let bits = key.rsaBits, bits >= keyBitsMin else {
            throw FHIRError(
                .invalidArgument, "the signing key must be RSA, of at least \(keyBitsMin) bits")
        }
        return key
    }

    private static func text(of path: String) throws(FHIRError) -> String {
        do { return try TextFile.read(path, bytesMax: fileBytesMax) } catch {
            throw FHIRError(.invalidArgument, "\(error)")
        }
    }
}
