import Logging
import TransportSecurity

extension SpineClient {
    /// How servers are recognised, and what this client shows them: paths of PEM files. Files of
    /// certificate and key that are replaced are used from the next connection on.
    public struct Security: Hashable, Sendable {
        /// Those that may have signed a server's certificate; nil: those that the system trusts. The
        /// certificate must name the host of the endpoint.
        public var authorities: String?
        /// For servers that ask for one (`--client-cert-auth`), with its intermediates.
        public var certificate: String?
        public var key: String?

        public init(
            authorities: String? = nil, certificate: String? = nil, key: String? = nil
        ) {
            self.authorities = authorities
            self.certificate = certificate
            self.key = key
        }

        /// Blocks: reads the files.
        package func load() throws(SpineError) -> ClientSecurity {
            let files: CertificateFiles?
            switch (certificate, key) {
            case (let certificate?, let key?):
                files = CertificateFiles(certificate: certificate, key: key)
            case (nil, nil): files = nil
            default:
                throw SpineError(
                    code: .invalidArgument, message: "certificate and key must be given together")
            }
            do throws(TransportSecurityError) {
                return try ClientSecurity(
                    authorities: authorities, certificate: files, protocols: ["h2"],
                    logger: Logger(label: "spine.client") { _ in SwiftLogNoOpLogHandler() })
            } catch {
                throw SpineError(code: .invalidArgument, message: error.description)
            }
        }
    }
}
