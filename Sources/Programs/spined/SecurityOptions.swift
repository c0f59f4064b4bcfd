import ArgumentParser
import NodeRuntime

/// etcd's flags for TLS on the clients' and the FHIR port.
struct ClientSecurityOptions: ParsableArguments {
    @Option(help: "PEM file of the server certificate for clients, with its intermediates.")
    var certFile = ""
    @Option(help: "PEM file of the certificate's private key.")
    var keyFile = ""
    @Option(help: "PEM file of the CAs that sign client certificates.")
    var trustedCaFile = ""
    @Flag(help: "Refuse clients without a trusted certificate.")
    var clientCertAuth = false
    @Option(help: "DER or PEM file of revocation lists for client certificates.")
    var clientCrlFile = ""
    @Option(help: "Comma-separated hosts; a client certificate must be valid for one of them.")
    var clientCertAllowedHostname = ""
    @Option(help: "Comma-separated TLS 1.2 cipher suites for clients and peers, by Go's names.")
    var cipherSuites = ""
    @Option(help: "The lowest TLS version for clients and peers: TLS1.2 or TLS1.3.")
    var tlsMinVersion = "TLS1.2"
    @Option(help: "The highest TLS version for clients and peers: TLS1.2 or TLS1.3.")
    var tlsMaxVersion = "TLS1.3"

    var flags: SecurityFlags {
        var flags = SecurityFlags(
            prefix: "--", certificateFile: certFile, keyFile: keyFile,
            trustedAuthorityFile: trustedCaFile, demandsClientCertificate: clientCertAuth)
        flags.revocationListFile = clientCrlFile
        flags.allowedHostnames = clientCertAllowedHostname
        applyProtocols(to: &flags)
        return flags
    }

    fileprivate func applyProtocols(to flags: inout SecurityFlags) {
        flags.cipherSuites = cipherSuites
        flags.minimumVersion = tlsMinVersion
        flags.maximumVersion = tlsMaxVersion
    }
}

/// The same between members; the certificate is shown by both sides.
struct PeerSecurityOptions: ParsableArguments {
    @Option(help: "PEM file of this member's peer certificate, with its intermediates.")
    var peerCertFile = ""
    @Option(help: "PEM file of the certificate's private key.")
    var peerKeyFile = ""
    @Option(help: "PEM file of the CAs that sign peer certificates.")
    var peerTrustedCaFile = ""
    @Flag(help: "Refuse members without a trusted certificate.")
    var peerClientCertAuth = false
    @Option(help: "DER or PEM file of revocation lists for peer certificates.")
    var peerCrlFile = ""
    @Option(help: "Comma-separated common names; a peer certificate must have one of them.")
    var peerCertAllowedCn = ""
    @Option(help: "Comma-separated hosts; a peer certificate must be valid for one of them.")
    var peerCertAllowedHostname = ""

    /// - Parameter client: has the TLS versions and cipher suites, which apply to peers too.
    func flags(sharing client: ClientSecurityOptions) -> SecurityFlags {
        var flags = SecurityFlags(
            prefix: "--peer-", certificateFile: peerCertFile, keyFile: peerKeyFile,
            trustedAuthorityFile: peerTrustedCaFile, demandsClientCertificate: peerClientCertAuth)
        flags.revocationListFile = peerCrlFile
        flags.allowedCommonNames = peerCertAllowedCn
        flags.allowedHostnames = peerCertAllowedHostname
        client.applyProtocols(to: &flags)
        return flags
    }
}
