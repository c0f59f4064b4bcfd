import Primitives
import XMLReading

/// The XML signature in an order's Provenance (docs/formats/prescription-signature.md).
///
/// The verifier rebuilds `SignedInfo` from the order, so nothing here is canonicalised, transformed or dereferenced.
package struct XMLSignature: Sendable {
    package enum Algorithm: String, CaseIterable, Sendable {
        case rs1 = "RS1"
        case rs256 = "RS256"

        fileprivate var methods: (signature: String, digest: String) {
            self == .rs1
                ? (namespace + "rsa-sha1", namespace + "sha1")
                : (
                    "http://www.w3.org/2001/04/xmldsig-more#rsa-sha256",
                    "http://www.w3.org/2001/04/xmlenc#sha256"
                )
        }

        /// The bytes that a prescriber signs.
        package func signedInfo(digest: Bytes) -> Bytes {
            var text: Bytes = self == .rs1 ? Self.startOfRS1 : Self.startOfRS256
            text.append(contentsOf: base64(digest).utf8)
            text.append(contentsOf: "</DigestValue></Reference></SignedInfo>".utf8)
            return text
        }

        private static let startOfRS1: Bytes = Algorithm.rs1.textBeforeDigest
        private static let startOfRS256: Bytes = Algorithm.rs256.textBeforeDigest

        private var textBeforeDigest: Bytes {
            func step(_ name: String, _ method: String) -> String {
                "<\(name) Algorithm=\"\(method)\"></\(name)>"
            }
            let exclusive = "http://www.w3.org/2001/10/xml-exc-c14n#"
            let parts: [String] = [
                "<SignedInfo xmlns=\"\(namespace)\">", step("CanonicalizationMethod", exclusive),
                step("SignatureMethod", methods.signature), "<Reference><Transforms>",
                step("Transform", exclusive), "</Transforms>", step("DigestMethod", methods.digest),
                "<DigestValue>",
            ]
            return Bytes(parts.joined().utf8)
        }
    }

    static let bytesMax = 32 << 10
    private static let certificatesMax = 5
    private static let namespace = "http://www.w3.org/2000/09/xmldsig#"

    package let algorithm: Algorithm
    package let digest: Bytes
    package let value: Bytes
    /// In DER, the signer's first. Never empty.
    package let certificates: [Bytes]

    package init(_ xml: Bytes) throws(SignatureFault) {
        let limits = XMLLimits(bytesMax: Self.bytesMax, depthMax: 16, elementsMax: 200)
        guard let root = try? XMLTree.parse(xml, limits: limits), root.name.local == "Signature"
        else { throw SignatureFault("signature.data is not an XML Signature of up to 32 KiB") }
        func elements(_ path: [String]) -> [XMLTree] {
            path.reduce([root]) { parents, name in
                parents.flatMap(\.children).compactMap {
                    if case .element(let child) = $0, child.name.local == name {
                        child
                    } else {
                        nil
                    }
                }
            }
        }
        func contents(_ path: String..., limit: Int = 1) throws(SignatureFault) -> [Bytes] {
            let found: [Bytes] = elements(path).map {
                guard case .text(let text)? = $0.children.first else { return [] }
                return Base64.standard.decode(leniently: text) ?? []
            }
            guard 1...limit ~= found.count, !found.contains([]) else {
                throw SignatureFault(
                    "\(path.joined(separator: "/")) is missing, repeated too often or not base64")
            }
            return found
        }
        let methods = elements(["SignedInfo", "SignatureMethod"]).map { $0[attribute: "Algorithm"] }
        guard let named = Algorithm.allCases.first(where: { methods == [$0.methods.signature] })
        else { throw SignatureFault("SignatureMethod must be rsa-sha256 or rsa-sha1") }
        algorithm = named
        digest = try contents("SignedInfo", "Reference", "DigestValue")[0]
        value = try contents("SignatureValue")[0]
        certificates = try contents(
            "KeyInfo", "X509Data", "X509Certificate", limit: Self.certificatesMax)
    }

    /// With padding.
    static func base64(_ bytes: Bytes) -> String {
        Base64.standard.encode(bytes) + String(repeating: "=", count: (3 - bytes.count % 3) % 3)
    }
}

/// Why a signature is invalid. The text never quotes the order, so it is safe in a header.
package struct SignatureFault: Error, Sendable {
    package let reason: String
    package let isRevocation: Bool

    package init(_ reason: String, isRevocation: Bool = false) {
        (self.reason, self.isRevocation) = (reason, isRevocation)
    }
}
