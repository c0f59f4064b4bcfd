import Logging
import NIOCore
import NIOSSL

/// TLS of a listener: TLS 1.2 or 1.3 (RFC 5246, RFC 8446).
package final class ServerSecurity: Sendable {
    /// Whom a listener lets in.
    package enum Clients: Hashable, Sendable {
        /// Whoever knows the address.
        case anybody
        /// Who shows a certificate of one of the authorities in this PEM file; without a file, one
        /// that the system trusts.
        case certified(authorities: String?)
    }

    private let clients: Clients
    private let certificate: CertificateStore
    private let checker: CertificateChecker
    private let contexts: TLSContextCache

    /// Blocks: reads the files.
    ///
    /// - Parameter protocols: offered by ALPN (RFC 7301), the preferred first.
    package init(
        certificate files: CertificateFiles, clients: Clients, protocols: [String],
        policy: TLSPolicy = TLSPolicy(), logger: Logger
    ) throws(TransportSecurityError) {
        guard clients != .anybody || policy.allowedNames == .all else {
            throw TransportSecurityError("allowed names need client certificates")
        }
        let store = try CertificateStore(files, logger: logger)
        var configuration = TLSConfiguration.makeServerConfiguration(
            certificateChain: store.current.chainSources, privateKey: store.current.keySource)
        policy.protocols.apply(to: &configuration)
        configuration.applicationProtocols = protocols
        configuration.shutdownTimeout = closeTimeout
        configuration.sslContextCallback = { _, promise in store.provide(promise) }
        var authorities: String?
        if case .certified(let file) = clients {
            configuration.certificateVerification = .noHostnameVerification
            authorities = file
        }
        self.clients = clients
        certificate = store
        checker = try CertificateChecker(authorities: authorities, policy: policy, logger: logger)
        contexts = try TLSContextCache(configuration, trusting: checker.trust)
    }

    /// The first handler of an accepted connection.
    package func makeHandler() -> any ChannelHandler {
        guard checker.isNeeded else { return NIOSSLServerHandler(context: contexts.current()) }
        return NIOSSLServerHandler._makeSSLServerHandler(context: contexts.current()) {
            [checker] in checker.check($0, on: $1)
        }
    }

    /// When the first certificate of the listener's chain expires, in seconds since 1970. May read the files.
    package func certificateExpiry() -> Int? { certificate.expiry() }

    /// When the first CA of the CA file expires, in seconds since 1970; nil without a CA file.
    package var authorityExpiry: Int? { checker.trust?.current.authorities.expiry }

    package var verifiesClients: Bool { clients != .anybody }

    /// The names in the client's verified certificate; nil unless `verifiesClients`.
    ///
    /// Call on the channel's event loop once it has delivered data. Parses the certificate each time.
    package func clientNames(on channel: any Channel) -> CertificateNames? {
        guard verifiesClients,
            let der = try? channel.pipeline.syncOperations.nioSSL_peerCertificate()?.toDERBytes()
        else { return nil }
        return CertificateFields(der: der)?.names
    }

    /// The common name in `clientNames`, for authentication. It is nil without a CA file, because
    /// the system's CAs issue certificates to anyone.
    package func certificateName(on channel: any Channel) -> String? {
        checker.trust == nil ? nil : clientNames(on: channel)?.commonName
    }
}

/// How long a peer may take to say goodbye before the socket is closed.
let closeTimeout: TimeAmount = .seconds(1)
