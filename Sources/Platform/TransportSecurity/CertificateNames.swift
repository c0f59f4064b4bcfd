import Glibc

/// The subject's common name and the subject alternative names of a certificate.
package struct CertificateNames: Hashable, Sendable, CustomStringConvertible {
    package var commonName: String?
    package var dnsNames: [String]
    /// 4 or 16 bytes each.
    package var ipAddresses: [[UInt8]]
    package var uris: [String]

    package init(
        commonName: String? = nil, dnsNames: [String] = [], ipAddresses: [[UInt8]] = [],
        uris: [String] = []
    ) {
        self.commonName = commonName
        self.dnsNames = dnsNames
        self.ipAddresses = ipAddresses
        self.uris = uris
    }

    /// Whether an alternative name matches a host name or an IP address, as in Go's
    /// `VerifyHostname`: a wildcard is the whole first label, and the common name does not count.
    package func includes(host: String) -> Bool {
        if let address = Self.ipAddress(host) { return ipAddresses.contains(address) }
        return dnsNames.contains { Self.matches($0, host, allowsPartialWildcard: false) }
    }

    /// Whether a client that dials `host` accepts the certificate by name. NIOSSL also accepts
    /// wildcards such as `node*`, and the common name if there are no alternative names.
    package func isAccepted(whenDialling host: String) -> Bool {
        if let address = Self.ipAddress(host) { return ipAddresses.contains(address) }
        let hasAlternatives = !dnsNames.isEmpty || !ipAddresses.isEmpty || !uris.isEmpty
        let patterns = hasAlternatives ? dnsNames : commonName.map { [$0] } ?? []
        return patterns.contains { Self.matches($0, host, allowsPartialWildcard: true) }
    }

    /// The names, quoted so that they are safe in a log line.
    package var description: String {
        var all: [String] = commonName.map { ["CN=\($0)"] } ?? []
        all += dnsNames
        all += ipAddresses.compactMap(Self.text)
        all += uris
        return all.isEmpty ? "no names" : all.map(\.debugDescription).joined(separator: ", ")
    }

    /// - Returns: the 4 or 16 bytes of an IP address; nil for a host name.
    package static func ipAddress(_ text: String) -> [UInt8]? {
        var bytes = [UInt8](repeating: 0, count: 16)
        if inet_pton(AF_INET, text, &bytes) == 1 { return Array(bytes.prefix(4)) }
        return inet_pton(AF_INET6, text, &bytes) == 1 ? bytes : nil
    }

    private static func text(of address: [UInt8]) -> String? {
        guard address.count == 4 || address.count == 16 else { return nil }
        var text = [CChar](repeating: 0, count: 46)
        guard inet_ntop(address.count == 4 ? AF_INET : AF_INET6, address, &text, 46) != nil else {
            return nil
        }
        return String(decoding: text.prefix { $0 != 0 }.map { UInt8($0) }, as: UTF8.self)
    }

    /// RFC 6125 §6.4.
    private static func matches(_ pattern: String, _ host: String, allowsPartialWildcard: Bool)
        -> Bool
    {
        let (wanted, given) = (labels(of: pattern), labels(of: host))
        guard let first = wanted.first, let label = given.first, !label.isEmpty,
            wanted.dropFirst() == given.dropFirst()
        else { return false }
        guard let star = first.firstIndex(of: UInt8(ascii: "*")) else { return first == label }
        guard allowsPartialWildcard || first.count == 1 else { return false }
        let suffix = first[(star + 1)...]
        return label.count >= first.count && label.starts(with: first[..<star])
            && label.suffix(suffix.count) == suffix
    }

    /// In ASCII lower case, without the root's empty label.
    private static func labels(of name: String) -> [ArraySlice<UInt8>] {
        let dot = UInt8(ascii: ".")
        var bytes: [UInt8] = name.utf8.map { (0x41...0x5A).contains($0) ? $0 | 0x20 : $0 }
        if bytes.last == dot { bytes.removeLast() }
        return bytes.split(separator: dot, omittingEmptySubsequences: false)
    }
}
