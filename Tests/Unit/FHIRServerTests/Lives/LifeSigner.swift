import Cryptography
import FHIRCore
import Foundation
import JSON
import NHSRecords
import NHSStore
import Testing

/// An invented authority, and the prescriber of fragments.json with a certificate from it.
struct LifeSigner: Sendable {
    static let shared = Result { try LifeSigner() }
    /// The `signature.data` of fragments.json, which stands for a real signature.
    private static let placeholder: JSONValue = "YW4gaW52ZW50ZWQgc2lnbmF0dXJl"

    let authorities: TrustedAuthorities
    private let key: [UInt8]
    /// In base64.
    private let certificate: String

    private init() throws {
        let folder = FileManager.default.temporaryDirectory.appending(path: "signer-\(UUID())")
        try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(at: folder) }
        func file(_ name: String) throws -> [UInt8] {
            Array(try Data(contentsOf: folder.appending(path: name)))
        }
        for (name, options) in [
            ("authority", "-subj /CN=authority"),
            (
                "signer",
                "-subj /CN=555000000002_Prescriber -CA authority.pem -CAkey authority.key -addext basicConstraints=CA:FALSE -addext keyUsage=nonRepudiation"
            ),
        ] {
            let process = Process()
            (process.executableURL, process.currentDirectoryURL) = (
                URL(filePath: "/usr/bin/openssl"), folder
            )
            process.arguments =
                "req -x509 -newkey rsa:2048 -noenc -keyout \(name).key -out \(name).pem \(options)"
                .components(separatedBy: " ")
            process.standardError = FileHandle.nullDevice
            try process.run()
            process.waitUntilExit()
            try #require(process.terminationStatus == 0, "openssl made no certificate for \(name)")
        }
        authorities = try TrustedAuthorities(
            text: TrustedAuthorities.text(ofFile: file("authority.pem")))
        key = try file("signer.key")
        certificate = try TrustedAuthorities.text(ofFile: file("signer.pem"))
    }

    /// Signs the body if it is an order with the placeholder.
    func signing(_ request: RuleRequest) throws -> RuleRequest {
        guard request.path.hasSuffix("$process-message"),
            let order = try request.body.map({ try JSONParser.parse($0) }),
            let last = order.items("entry").last, let provenance = last["resource"],
            let old = provenance.items("signature").first, old["data"] == Self.placeholder
        else { return request }
        let time = Int(Date().timeIntervalSince1970)
        let info: [UInt8] = XMLSignature.Algorithm.rs256.signedInfo(
            digest: try SignedOrder(order).digest(.rs256, signedAt: time))
        let value = Data(try #require(PrivateKey(pem: key)).rsaSignature(of: info, usesSHA1: false))
        let xml: String = """
            <Signature>\(String(decoding: info, as: UTF8.self))\
            <SignatureValue>\(value.base64EncodedString())</SignatureValue><KeyInfo><X509Data>\
            <X509Certificate>\(certificate)</X509Certificate></X509Data></KeyInfo></Signature>
            """
        let signature: JSONValue = old.with("data", .string(Data(xml.utf8).base64EncodedString()))
            .with("when", .string(Moment.instant(microseconds: UInt64(time) * 1_000_000)))
        let entry = last.with("resource", provenance.with("signature", items: [signature]))
        var signed = request
        signed.body = order.with("entry", items: order.items("entry").dropLast() + [entry])
            .serialized()
        return signed
    }
}
