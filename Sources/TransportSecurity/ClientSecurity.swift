import Logging
import NIOCore
import NIOSSL

/// TLS of connections that this process opens. The server's certificate must name the host that was
/// dialled.
package final class ClientSecurity: Sendable {
    private let contexts: TLSContextCache

    /// Blocks: reads the files.
    ///
    /// - Parameters:
    ///   - authorities: PEM file of those that may have signed the server's certificate; nil: those
    ///     that the system trusts.
    ///   - certificate: shown to servers that ask for one.
    ///   - protocols: asked for by ALPN (RFC 7301), the preferred first.
    package init(
        authorities: String?, certificate files: CertificateFiles?, protocols: [String],
        logger: Logger
    ) throws(TransportSecurityError) {
        var configuration = TLSConfiguration.makeClientConfiguration()
        configuration.minimumTLSVersion = .tlsv12
        configuration.applicationProtocols = protocols
        configuration.shutdownTimeout = closeTimeout
        if let files {
            let store = try CertificateStore(files, logger: logger)
            configuration.certificateChain = store.current.chainSources
            configuration.privateKey = store.current.keySource
            configuration.sslContextCallback = { _, promise in store.provide(promise) }
        }
        contexts = try TLSContextCache(configuration, authorities: authorities)
    }

    /// The first handler of a connection to this host.
    package func makeHandler(host: String) throws -> any ChannelHandler {
        // SNI names no addresses (RFC 6066 §3). Without a name the certificate is held against the
        // address that was reached.
        let isAddress = (try? SocketAddress(ipAddress: host, port: 0)) != nil
        return try NIOSSLClientHandler(
            context: contexts.current(), serverHostname: isAddress ? nil : host)
    }
}

/// Settings for an HTTP client library that trusts only the authorities in this PEM file.
package func clientConfiguration(trusting authorities: String) -> TLSConfiguration {
    var configuration = TLSConfiguration.makeClientConfiguration()
    configuration.minimumTLSVersion = .tlsv12
    configuration.trustRoots = .file(authorities)
    return configuration
}
