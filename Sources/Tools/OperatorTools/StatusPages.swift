import Diagnosis
import Logging
import OutgoingHTTP
import Primitives
import SpineClient
import Surveys
import TransportSecurity

/// The status pages of a member's client port, such as `/metrics`. They need no password or token.
struct StatusPages: Sendable {
    private static let responseBytesMax = 16 << 20

    private let origin: String
    private let authority: String
    private let client: OutgoingClient

    init(endpoint: String, settings: SpineClient.Settings) throws {
        let (host, port, isSecure) = try SpineClient.address(of: endpoint)
        let files = settings.security
        var security: ClientSecurity?
        if isSecure ?? (files != nil) {
            security = try ClientSecurity(
                authorities: files?.authorities,
                certificate: files?.certificate.map {
                    CertificateFiles(certificate: $0, key: files?.key ?? "")
                }, protocols: ["http/1.1"],
                logger: Logger(label: "spinectl") { _ in SwiftLogNoOpLogHandler() })
        }
        if port == 0 {
            authority = "localhost"
            origin = "http+unix://" + host.utf8.map { "%" + Hex.encode([$0]) }.joined()
        } else {
            authority =
                host.contains(":")
                ? "[\(host.replacing("%", with: "%25"))]:\(port)" : "\(host):\(port)"
            origin = (security == nil ? "http://" : "https://") + authority
        }
        client = .toCluster(
            security: security, connectTimeout: settings.timeout, overSocket: port == 0)
    }

    func get(_ path: String, until deadline: ContinuousClock.Instant) async -> Fact<
        (status: Int, body: String)
    > {
        do {
            let (status, body) = try await client.getDirectly(
                origin + path, headers: [("Host", authority)],
                timeout: max(deadline - .now, .milliseconds(1)),
                responseBytesMax: Self.responseBytesMax)
            return .success((status, String(decoding: body, as: UTF8.self)))
        } catch {
            return .failure(Unavailable(error.cause))
        }
    }
}

extension SafetyFlags {
    /// Returns the flags of the member at `endpoint`, or nil if its release has none.
    package static func fetch(from endpoint: String, settings: SpineClient.Settings) async -> Fact<
        SafetyFlags?
    > {
        do {
            let pages = try StatusPages(endpoint: endpoint, settings: settings)
            return await pages.get("/metrics", until: .now + settings.timeout).text.parsed.map(
                SafetyFlags.init)
        } catch {
            return .failure(Unavailable(describing: error))
        }
    }
}

extension Unavailable {
    init(describing error: any Error) {
        switch error {
        case let error as Unavailable: self = error
        case let error as SpineError: self.init(error.advice ?? error.message)
        default: self.init(HandshakeFailure.describe(error) ?? ErrorText.describe(error))
        }
    }
}
