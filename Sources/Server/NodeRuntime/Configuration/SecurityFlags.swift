import Cryptography
import Logging
import TransportSecurity

/// TLS between the members: each of them is a server and a client.
package struct PeerSecurity: Sendable {
    package var server: ServerSecurity
    package var client: ClientSecurity
}

extension NodeConfiguration {
    /// Why these must not be peer URLs; nil if they may.
    func objection(toPeers urls: [HostPort]) -> String? {
        guard !isInsecure, let url = urls.first(where: \.isUnprotected) else { return nil }
        return
            "\(url) is not on loopback, so members must authenticate each other: use https:// peer URLs with "
            + "--peer-cert-file, --peer-key-file and --peer-trusted-ca-file (spinectl cert create makes the files), "
            + "or start every member with --insecure"
    }
}

/// etcd's TLS flags for one kind of listener: `--cert-file`, `--key-file`, `--trusted-ca-file` and
/// `--client-cert-auth`, or the same with `--peer-`.
package struct SecurityFlags: Sendable {
    package var certificateFile: String
    package var keyFile: String
    package var trustedAuthorityFile: String
    package var demandsClientCertificate: Bool
    package var revocationListFile = ""
    /// Comma-separated, like `allowedHostnames` and `cipherSuites`.
    package var allowedCommonNames = ""
    package var allowedHostnames = ""
    package var cipherSuites = ""
    package var minimumVersion = ""
    package var maximumVersion = ""
    /// `--` or `--peer-`: what the flags begin with, for errors.
    private let prefix: String

    package init(
        prefix: String, certificateFile: String, keyFile: String, trustedAuthorityFile: String,
        demandsClientCertificate: Bool
    ) {
        self.prefix = prefix
        self.certificateFile = certificateFile
        self.keyFile = keyFile
        self.trustedAuthorityFile = trustedAuthorityFile
        self.demandsClientCertificate = demandsClientCertificate
    }

    /// Certificate and key, when listeners speak TLS.
    ///
    /// - Parameters:
    ///   - urls: of the listeners that these flags are for.
    ///   - flag: that gave them.
    /// - Throws: when TLS is asked for and cannot be had, and when it was prepared and a listener does not
    ///   use it: clear text is never served by mistake.
    package func certificate(
        for urls: [HostPort], flag: String
    ) throws(ConfigurationError) -> CertificateFiles? {
        guard certificateFile.isEmpty == keyFile.isEmpty else {
            throw ConfigurationError(
                "\(prefix)cert-file and \(prefix)key-file must be given together")
        }
        let isPrepared = !certificateFile.isEmpty
        guard isPrepared || trustedAuthorityFile.isEmpty && !demandsClientCertificate else {
            throw ConfigurationError(
                "\(prefix)trusted-ca-file and \(prefix)client-cert-auth need \(prefix)cert-file and "
                    + "\(prefix)key-file")
        }
        if let secure = urls.first(where: \.isSecure), !isPrepared {
            throw ConfigurationError(
                "\(flag): \(secure) needs \(prefix)cert-file and \(prefix)key-file")
        }
        guard isPrepared else { return nil }
        // A Unix socket is not on the network, and its file's mode restricts who connects.
        if let clear = urls.first(where: { !$0.isSecure && $0.socketPath == nil }) {
            throw ConfigurationError(
                "\(flag): \(clear) would serve clear text although \(prefix)cert-file is set; "
                    + "use https://, or remove the URL")
        }
        return CertificateFiles(certificate: certificateFile, key: keyFile)
    }

    /// As in etcd, a list of authorities alone makes every client show a certificate.
    private var clients: ServerSecurity.Clients {
        demandsClientCertificate || !trustedAuthorityFile.isEmpty
            ? .certified(authorities: trustedAuthorityFile.isEmpty ? nil : trustedAuthorityFile)
            : .anybody
    }

    /// - Throws: if a restriction could not be enforced, even when no listener uses TLS.
    func policy() throws(ConfigurationError) -> TLSPolicy {
        let side = prefix == "--" ? "--client-" : prefix
        var policy = TLSPolicy(allowedNames: try allowedNames(side))
        if !revocationListFile.isEmpty {
            guard !trustedAuthorityFile.isEmpty else {
                throw ConfigurationError("\(side)crl-file needs \(prefix)trusted-ca-file")
            }
            policy.revocationList = RevocationListFile(
                path: revocationListFile,
                isListSigned: { X509Signature.isValid(revocationList: $0, issuer: $1) },
                isCertificateSigned: { X509Signature.isValid(certificate: $0, issuer: $1) },
                coverage: { RevocationCoverage.test(lists: $0, authorities: $1) })
        }
        let suites = try Self.list(cipherSuites, flag: "--cipher-suites")
        policy.protocols = try Self.checked { () throws(TransportSecurityError) in
            try TLSProtocols(
                minimumVersion: minimumVersion, maximumVersion: maximumVersion, cipherSuites: suites
            )
        }
        return policy
    }

    /// - Parameter side: `--client-` or `--peer-`.
    private func allowedNames(_ side: String) throws(ConfigurationError) -> TLSPolicy.AllowedNames {
        let (nameFlag, hostFlag) = ("\(side)cert-allowed-cn", "\(side)cert-allowed-hostname")
        let names = try Self.list(allowedCommonNames, flag: nameFlag)
        let hosts = try Self.list(allowedHostnames, flag: hostFlag)
        if names.isEmpty, hosts.isEmpty { return .all }
        guard names.isEmpty || hosts.isEmpty else {
            throw ConfigurationError("\(nameFlag) and \(hostFlag) are mutually exclusive")
        }
        guard clients != .anybody else {
            throw ConfigurationError(
                "\(names.isEmpty ? hostFlag : nameFlag) needs \(prefix)trusted-ca-file")
        }
        return names.isEmpty ? .hosts(hosts) : .commonNames(names)
    }

    /// The items of a comma-separated list, without surrounding white space.
    private static func list(_ text: String, flag: String) throws(ConfigurationError) -> [String] {
        guard !text.isEmpty else { return [] }
        let items: [String] = text.split(separator: ",", omittingEmptySubsequences: false).map {
            var item = $0.drop(while: \.isWhitespace)
            while item.last?.isWhitespace == true { item.removeLast() }
            return String(item)
        }
        guard !items.contains("") else {
            throw ConfigurationError("\(flag): \"\(text)\" has an empty item")
        }
        return items
    }

    /// - Parameter protocols: by ALPN.
    /// - Returns: nil when every URL is clear text.
    package func server(
        for urls: [HostPort], flag: String, protocols: [String], logger: Logger
    ) throws(ConfigurationError) -> ServerSecurity? {
        let policy = try policy()
        guard let files = try certificate(for: urls, flag: flag) else { return nil }
        return try Self.checked {
            () throws(TransportSecurityError) in
            try ServerSecurity(
                certificate: files, clients: clients, protocols: protocols, policy: policy,
                logger: logger)
        }
    }

    /// - Returns: nil when members speak clear text.
    /// - Throws: also if a peer would not be authenticated, unless `configuration.isInsecure`.
    package func peers(
        of configuration: NodeConfiguration, logger: Logger
    ) throws(ConfigurationError) -> PeerSecurity? {
        let policy = try policy()
        let files = try certificate(for: configuration.listenPeerURLs, flag: "--listen-peer-urls")
        for (flag, urls) in [
            ("--listen-peer-urls", configuration.listenPeerURLs),
            ("--initial-advertise-peer-urls", configuration.initialAdvertisePeerURLs),
            ("--initial-cluster", configuration.initialCluster.flatMap(\.peerURLs)),
        ] {
            if let reason = configuration.objection(toPeers: urls) {
                throw ConfigurationError("\(flag): \(reason)")
            }
        }
        guard let files else { return nil }
        // The system's CAs issue certificates to anyone.
        guard !trustedAuthorityFile.isEmpty || configuration.isInsecure else {
            throw ConfigurationError(
                "--peer-cert-file needs --peer-trusted-ca-file, or anybody who reaches the peer port "
                    + "could act as a member; to accept that, give --insecure")
        }
        return try Self.checked {
            () throws(TransportSecurityError) in
            PeerSecurity(
                server: try ServerSecurity(
                    certificate: files, clients: clients, protocols: [], policy: policy,
                    logger: logger),
                client: try ClientSecurity(
                    authorities: trustedAuthorityFile.isEmpty ? nil : trustedAuthorityFile,
                    certificate: files, protocols: [], policy: policy, logger: logger))
        }
    }

    private static func checked<Value>(
        _ body: () throws(TransportSecurityError) -> Value
    ) throws(ConfigurationError) -> Value {
        do throws(TransportSecurityError) {
            return try body()
        } catch {
            throw ConfigurationError(error.description)
        }
    }
}
