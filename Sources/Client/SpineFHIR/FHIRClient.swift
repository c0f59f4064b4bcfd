@_exported import SpineClient
import TransportSecurity

/// A client of one FHIR base of a Spine record store, and of the NHS APIs beside it. Share one between tasks.
///
/// A call goes to the endpoint that responded last, then to the others, until ``Settings/timeout``. A write that may
/// have been applied is repeated only if it has a version check, a condition or a request ID. Otherwise it ends in
/// ``FHIRError/Code/outcomeUnknown``.
public final class FHIRClient: Sendable {
    /// The CAs to trust, which are read once, and the client's certificate, which may be replaced while it runs.
    public typealias Security = SpineClient.Security
    /// A user of the cluster and their password.
    public typealias Credentials = SpineClient.Credentials

    /// How to connect, and what bounds a call.
    public struct Settings: Sendable {
        /// The time for one request, over all endpoints. Each page of a search has its own, and so have getting a token
        /// and each read that settles the outcome of a repeated write.
        public var timeout: Duration = .seconds(30)
        /// For `https` endpoints. Without it they must have a certificate that the system trusts.
        public var security: Security?
        /// For a cluster with authentication. Use TLS with it, or tokens travel in clear text.
        public var authentication: Authentication?

        /// The defaults.
        public init() {}
    }

    let transport: Transport

    /// Reads the TLS files, but connects only when it is first used.
    ///
    /// - Parameter endpoints: the base's URL at each member, nearest first, such as `https://spine-1:2381/fhir`.
    ///   Requests go nowhere else, whatever links or redirects a response has.
    /// - Throws: `invalidArgument`.
    public init(endpoints: [String], settings: Settings = Settings()) throws(FHIRError) {
        let bases = try endpoints.map { text throws(FHIRError) in try BaseURL(text) }
        guard !bases.isEmpty else { throw .invalid("no endpoints were given") }
        guard settings.timeout > .zero else { throw .invalid("the timeout must be positive") }
        if settings.security != nil, let plain = bases.first(where: { !$0.isSecure }) {
            throw .invalid("Settings.security needs https endpoints, but one is \(plain.url)")
        }
        var security: ClientSecurity?
        if bases.contains(where: \.isSecure) {
            do { security = try (settings.security ?? Security()).load() } catch {
                throw .invalid(error.message)
            }
        }
        let tokens: Transport.Tokens? = try settings.authentication.map {
            method throws(FHIRError) in .cached(try TokenCache(method, settings))
        }
        transport = Transport(
            bases: bases, security: security, tokens: tokens,
            limit: RetryLimit(timeout: settings.timeout))
    }

    /// Ends the calls in flight and closes the connections. Releasing the client does the same.
    public func close() async { await transport.close() }
}
