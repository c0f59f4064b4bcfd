import Cryptography
import Primitives
import StoreAPI
import WireProtocol

extension EntryPoint {
    /// Approvers and the audit log get the SHA-256 fingerprints of a setting's certificates in place of them.
    var showingFingerprints: EntryPoint {
        refined(Spine_V1_SetSettingRequest.self) { entry, request, _ in
            guard ClusterSettings.Name(rawValue: request.name)?.holdsCertificates == true else {
                return
            }
            let parts = request.value.split(separator: ",", maxSplits: 64)
            let prints: [String] = parts.compactMap { part in
                Base64.standard.decode(leniently: String(part)).flatMap { try? Crypto.sha256($0) }?
                    .map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
            }
            guard !parts.isEmpty, prints.count == parts.count else { return }
            let text = "name: \"\(request.name)\" sha256: \(prints.joined(separator: " "))"
            (entry.isFingerprinted, entry.describe) = (true, { _ in text })
        }
    }
}
