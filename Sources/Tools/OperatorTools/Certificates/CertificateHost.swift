import Glibc

/// A host name or an IP address that a certificate can name.
struct CertificateHost: Hashable, Sendable {
    /// In lower case, without brackets.
    let text: String
    /// As x509v3_config(5) writes it. Each address has one spelling here.
    let alternativeName: String

    /// - Returns: nil unless `given` is an IP address or an ASCII host name, which may begin with `*.`.
    init?(_ given: String) {
        let isBracketed = given.hasPrefix("[") && given.hasSuffix("]")
        text = (isBracketed ? String(given.dropFirst().dropLast()) : given).lowercased()
        guard given.utf8.allSatisfy({ (0x21..<0x7F).contains($0) }) else { return nil }
        var address = [UInt8](repeating: 0, count: 16)
        if inet_pton(AF_INET6, text, &address) == 1 {
            let groups = stride(from: 0, to: 16, by: 2).map {
                String(Int(address[$0]) << 8 | Int(address[$0 + 1]), radix: 16)
            }
            alternativeName = "IP:" + groups.joined(separator: ":")
        } else if isBracketed {
            return nil
        } else if inet_pton(AF_INET, text, &address) == 1 {
            alternativeName = "IP:\(text)"
        } else if Self.isHostName(text) {
            alternativeName = "DNS:\(text)"
        } else {
            return nil
        }
    }

    /// RFC 1123 §2.1. A numeric last label is a mistyped IP address.
    private static func isHostName(_ text: String) -> Bool {
        let labels = text.dropFirst(text.hasPrefix("*.") ? 2 : 0)
            .split(separator: ".", omittingEmptySubsequences: false)
        return text.count <= 253 && labels.last?.allSatisfy(\.isNumber) == false
            && labels.allSatisfy { label in
                (1...63).contains(label.count)
                    && label.allSatisfy { $0.isLetter || $0.isNumber || $0 == "-" }
            }
    }
}
