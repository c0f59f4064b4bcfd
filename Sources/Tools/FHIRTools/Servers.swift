import SpineFHIR
import Foundation
import Logging
import TransportSecurity

/// The base URLs of one cluster, and how to connect to them.
package struct Servers: Sendable {
    package typealias Base = BaseURL

    /// Decides which options an error names.
    package enum Side: Sendable {
        case target, source

        var urlFlag: String { self == .source ? "--from" : "--url" }
        var flagPrefix: String { self == .source ? "--from-" : "--" }
        var tokenOrigin: String {
            self == .source ? "--from-token-file" : "--token-file or SPINE_FHIR_TOKEN"
        }
    }

    let side: Side
    /// It sends the token to `bases` only: the tools follow neither redirects nor links to other servers.
    private(set) var transport: Transport
    var bases: [Base] { transport.bases }

    /// Parses a comma-separated list.
    package static func bases(_ list: String) throws -> [Base] {
        try list.split(separator: ",", omittingEmptySubsequences: false).map {
            let text: String = $0.trimmingCharacters(in: .whitespacesAndNewlines)
            guard let base = try? Base(text, mayBeOrigin: true) else {
                throw ToolError("--url takes base URLs such as http://localhost:8080/fhir")
            }
            return base
        }
    }

    /// The TLS arguments are paths of PEM files, or empty.
    ///
    /// - Parameter timeout: seconds to wait for a response, and to keep retrying a request.
    package init(
        urls: String, timeout: Double, cacert: String, cert: String, key: String,
        token: AccessToken?, outage: Outage, side: Side = .target
    ) throws {
        self.side = side
        let bases: [Base] = try Self.bases(urls)
        let tokens: Transport.Tokens? = try token.map { .read(try $0.checked().value) }
        if !cacert.isEmpty || !cert.isEmpty, let plain = bases.first(where: { !$0.isSecure }) {
            throw ToolError(
                "\(side.flagPrefix)cacert and \(side.flagPrefix)cert need https URLs, but \(side.urlFlag) has \(plain.url)"
            )
        }
        var security: ClientSecurity?
        if bases.contains(where: \.isSecure) {
            security = try ClientSecurity(
                authorities: cacert.isEmpty ? nil : cacert,
                certificate: cert.isEmpty ? nil : CertificateFiles(certificate: cert, key: key),
                protocols: ["http/1.1"],
                logger: Logger(label: "spinectl") { _ in SwiftLogNoOpLogHandler() })
        }
        transport = Transport(
            bases: bases, security: security, tokens: tokens,
            limit: RetryLimit(timeout: .seconds(timeout), outage: outage))
    }

    /// The same servers with another API's base.
    package func beside(_ mount: String) throws -> Servers {
        var other = self
        other.transport = transport.with(bases: try bases.map { try Base($0.root + mount) })
        return other
    }

    /// The part of a URL from the server that follows the base. Other hosts are never contacted.
    func relative(_ url: String) throws -> String {
        guard url.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7F }),
            let base = bases.first(where: { url.hasPrefix($0.url + "/") })
        else { throw ToolError("the server refers to \(url); add its base to --url to follow it") }
        return String(url.dropFirst(base.url.count + 1))
    }
}

/// Percent-encodes a path segment or query value.
func escaped(_ text: String) -> String { URLText.escaped(text) }
