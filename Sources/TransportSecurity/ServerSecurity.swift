import Logging
import NIOCore
import NIOSSL

/// TLS of a listener: TLS 1.2 or 1.3 (RFC 5246, RFC 8446), with the system's list of ciphers that
/// the library beneath holds to be good.
package final class ServerSecurity: Sendable {
    /// Whom a listener lets in.
    package enum Clients: Hashable, Sendable {
        /// Whoever knows the address.
        case anybody
        /// Who shows a certificate of one of the authorities in this PEM file; without a file, one
        /// that the system trusts.
        case certified(authorities: String?)
    }

    private let contexts: TLSContextCache

    /// Blocks: reads the files.
    ///
    /// - Parameter protocols: offered by ALPN (RFC 7301), the preferred first.
    package init(
        certificate files: CertificateFiles, clients: Clients, protocols: [String], logger: Logger
    ) throws(TransportSecurityError) {
        let store = try CertificateStore(files, logger: logger)
        var configuration = TLSConfiguration.makeServerConfiguration(
            certificateChain: store.current.chainSources, privateKey: store.current.keySource)
        configuration.minimumTLSVersion = .tlsv12
        configuration.applicationProtocols = protocols
        configuration.shutdownTimeout = closeTimeout
        configuration.sslContextCallback = { _, promise in store.provide(promise) }
        var authorities: String?
        if case .certified(let file) = clients {
            configuration.certificateVerification = .noHostnameVerification
            authorities = file
        }
        contexts = try TLSContextCache(configuration, authorities: authorities)
    }

    /// The first handler of an accepted connection.
    package func makeHandler() -> any ChannelHandler {
        NIOSSLServerHandler(context: contexts.current())
    }
}

/// How long a peer may take to say goodbye before the socket is closed.
let closeTimeout: TimeAmount = .seconds(1)
