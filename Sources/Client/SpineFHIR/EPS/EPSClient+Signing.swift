import Foundation
import NIOHTTP1

/// Holds a prescriber's key, as a smartcard or a signing service does. The product `SpineSigning` has one for PEM files.
public protocol PrescriptionSigner: Sendable {
    /// The prescriber's certificate, then any intermediates, in DER.
    var certificates: [Data] { get async throws }

    /// Hashes `data`, and signs it with RSASSA-PKCS1-v1_5.
    func signature(of data: Data, using algorithm: SigningAlgorithm) async throws -> Data
}

/// The algorithm that the server asks for.
public enum SigningAlgorithm: String, Sendable {
    /// RSA with SHA-256.
    case rsaSHA256 = "RS256"
    /// RSA with SHA-1, for older smartcards.
    case rsaSHA1 = "RS1"
}

extension EPSClient {
    /// Gets an order's digest from `$prepare`, and adds the signature in place of any that it has. Nothing is stored
    /// until you ``send(_:)`` the result. Do not change its body in between.
    ///
    /// - Throws: ``FHIRError``, or the signer's own error.
    public func sign<Reply>(_ order: EPSMessage<Reply>, with signer: some PrescriptionSigner)
        async throws -> EPSMessage<Reply>
    {
        let event = order.body.resources(ofType: "MessageHeader").first?["eventCoding"]["code"]
            .string
        guard event == "prescription-order" else {
            throw FHIRError.invalid("only an order can be signed")
        }
        var unsigned = order
        unsigned.body["entry"] = FHIRJSON(
            order.body["entry"].elements.filter { $0["resource"]["resourceType"] != "Provenance" })
        var request = try Request.facade(
            .POST, "fhir-prescribing/FHIR/R4/$prepare", body: unsigned.body
        ).confirmingPatient(because: order.patientConfirmation)
        request.repetition = .read
        let prepared = try PreparedOrder(await client.send(request).body)
        let certificates = try await signer.certificates
        guard !certificates.isEmpty else {
            throw FHIRError.invalid("the signer has no certificate")
        }
        let value = try await signer.signature(
            of: Data(prepared.signedInfo.utf8), using: prepared.algorithm)
        return unsigned.adding(
            signature: prepared.envelope(value, certificates), at: FHIRJSON(prepared.timestamp))
    }
}

/// The response to `$prepare`.
struct PreparedOrder {
    let signedInfo: String
    let timestamp: String
    let algorithm: SigningAlgorithm

    init(_ response: FHIRJSON) throws(FHIRError) {
        func value(_ name: String) -> String? {
            response["parameter"].elements.first { $0["name"].string == name }?["valueString"]
                .string
        }
        // The key must not sign other things, such as a login challenge, for whoever responds.
        guard let digest = Data(base64Encoded: value("digest") ?? ""),
            let text = String(data: digest, encoding: .utf8), text.hasPrefix("<SignedInfo"),
            text.hasSuffix("</SignedInfo>")
        else { throw .missing("SignedInfo as its digest") }
        guard let time = value("timestamp") else { throw .missing("timestamp") }
        guard let algorithm = SigningAlgorithm(rawValue: value("algorithm") ?? "") else {
            throw .missing("algorithm RS256 or RS1")
        }
        (signedInfo, timestamp, self.algorithm) = (text, time, algorithm)
    }

    /// An XML Signature.
    func envelope(_ value: Data, _ certificates: [Data]) -> Data {
        let chain = certificates.map {
            "<X509Certificate>\($0.base64EncodedString())</X509Certificate>"
        }
        let text = """
            <Signature xmlns="http://www.w3.org/2000/09/xmldsig#">\(signedInfo)\
            <SignatureValue>\(value.base64EncodedString())</SignatureValue>\
            <KeyInfo><X509Data>\(chain.joined())</X509Data></KeyInfo></Signature>
            """
        return Data(text.utf8)
    }
}

extension EPSMessage {
    /// Appends an order's Provenance.
    func adding(signature: Data, at time: FHIRJSON) -> Self {
        let entries = body["entry"].elements
        let items = entries.filter { $0["resource"]["resourceType"] == "MedicationRequest" }
        let who = items.first?["resource"]["requester"] ?? .null
        let signed: FHIRJSON = [
            "type": [EPSElements.coding("urn:iso-astm:E1762-95:2013", "1.2.840.10065.1.12.1.1")],
            "when": time, "who": who, "data": FHIRJSON(signature.base64EncodedString()),
        ]
        let targets = items.compactMap { $0["fullUrl"].string }.map(EPSElements.reference)
        let provenance: FHIRJSON = [
            "resourceType": "Provenance", "target": EPSElements.list(targets), "recorded": time,
            "agent": [["who": who]], "signature": [signed],
        ]
        let entry: FHIRJSON = ["fullUrl": FHIRJSON(UUID.newURN()), "resource": provenance]
        var message = self
        message.body["entry"] = FHIRJSON(entries + [entry])
        return message
    }
}
