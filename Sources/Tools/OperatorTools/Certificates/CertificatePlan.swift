/// The validated arguments of `spinectl cert create`.
package struct CertificatePlan: Sendable {
    package static let daysMax = 3650

    struct PeerURL: Hashable, Sendable {
        var host: CertificateHost
        var port: UInt16

        /// The URI name that binds a certificate to the member with this URL (`MemberBinding`).
        var binding: String {
            "spine-peer://\(host.text.contains(":") ? "[\(host.text)]" : host.text):\(port)"
        }
    }

    struct Member: Sendable {
        var name: String
        var peerURLs: [PeerURL]
    }

    private(set) var members: [Member] = []
    /// Named by every server certificate, in addition to its member's hosts.
    private(set) var serverHosts: [CertificateHost] = []
    /// Common names.
    let clients: [String]
    let days: Int

    /// - Parameters:
    ///   - members: lists of `NAME=https://HOST:PORT`, as in `--initial-cluster`.
    ///   - hosts: lists of host names and IP addresses. Lists are comma-separated.
    package init(members: [String], hosts: [String], clients: [String], days: Int)
        throws(CertificateToolsError)
    {
        self.clients = clients
        self.days = days
        guard (1...Self.daysMax).contains(days) else {
            throw CertificateToolsError("--days: \(days) must be from 1 to \(Self.daysMax)")
        }
        for entry in Self.items(members) { try add(member: entry) }
        for text in Self.items(hosts) + ["localhost", "127.0.0.1", "::1"] {
            guard let host = CertificateHost(text) else {
                throw CertificateToolsError(
                    "--host: \(text.debugDescription) is not a host name or an IP address")
            }
            serverHosts.append(host)
        }
        for name in clients { try Self.check(name: name, flag: "--client") }
        guard !members.isEmpty || !clients.isEmpty else {
            throw CertificateToolsError("give at least one --member or --client")
        }
        guard hosts.isEmpty || !members.isEmpty else {
            throw CertificateToolsError("--host applies to server certificates and needs --member")
        }
        var stems = ["ca", "peer-ca"] + clients
        stems += self.members.flatMap { [$0.name, "peer-\($0.name)"] }
        var files: Set<String> = []
        for file in stems.flatMap({ ["\($0).pem", "\($0)-key.pem"] })
        where !files.insert(file).inserted {
            throw CertificateToolsError("two certificates would use \(file); choose another name")
        }
    }

    private mutating func add(member entry: String) throws(CertificateToolsError) {
        let parts = entry.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
        guard parts.count == 2, let url = Self.peerURL(parts[1]) else {
            throw CertificateToolsError(
                "--member: \(entry.debugDescription) must be NAME=https://HOST:PORT, with the "
                    + "member's peer URL")
        }
        let name = String(parts[0])
        try Self.check(name: name, flag: "--member")
        guard !members.contains(where: { $0.peerURLs.contains(url) }) else {
            throw CertificateToolsError("--member: \(parts[1]) is given twice")
        }
        if let index = members.firstIndex(where: { $0.name == name }) {
            members[index].peerURLs.append(url)
        } else {
            members.append(Member(name: name, peerURLs: [url]))
        }
    }

    private static func items(_ lists: [String]) -> [String] {
        lists.flatMap { $0.split(separator: ",", omittingEmptySubsequences: false) }
            .map { String($0) }
    }

    private static func peerURL(_ text: Substring) -> PeerURL? {
        let scheme = "https://"
        guard text.hasPrefix(scheme) else { return nil }
        let rest = text.dropFirst(scheme.count).dropLast(text.hasSuffix("/") ? 1 : 0)
        guard let colon = rest.lastIndex(of: ":"), !rest.contains("*"),
            let port = UInt16(rest[rest.index(after: colon)...]), port != 0,
            let host = CertificateHost(String(rest[..<colon]))
        else { return nil }
        return PeerURL(host: host, port: port)
    }

    /// A name is both a common name, which RFC 5280 limits to 64 characters, and a file name.
    private static func check(name: String, flag: String) throws(CertificateToolsError) {
        let bytes = name.utf8
        guard (1...64).contains(bytes.count), bytes.first != UInt8(ascii: "."),
            bytes.first != 0x20, bytes.last != 0x20,
            !bytes.contains(where: { $0 < 0x20 || $0 == 0x7F || $0 == UInt8(ascii: "/") })
        else {
            throw CertificateToolsError(
                "\(flag): the name \(name.debugDescription) must have 1 to 64 bytes, without \"/\", "
                    + "control characters, a leading \".\" or surrounding spaces")
        }
    }
}
