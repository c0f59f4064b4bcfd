import Foundation
import JSON
import NIOCore
import NIOHTTP1
import TransportSecurity

/// Blocking requests with fail-over, for one dedicated thread.
final class FHIRClient {
    struct Response {
        var status: Int
        var headers: HTTPHeaders
        var body: [UInt8] = []

        var isSuccess: Bool { 200..<300 ~= status }
        var json: JSONValue? { try? JSONParser.parse(body) }
        /// The errors of an OperationOutcome.
        var issues: [JSONValue] {
            (json?["issue"]?.array ?? []).filter { ["error", "fatal"].contains($0["severity"]) }
        }
        var cause: String {
            let texts = issues.prefix(5).map { issue in
                let text = issue.diagnostics ?? ""
                guard let path = issue["expression"]?.array?.first?.string, !text.hasPrefix(path)
                else { return text }
                return "\(path): \(text)"
            }
            let advice =
                status == 401 ? " (set the token with --token-file or SPINE_FHIR_TOKEN)" : ""
            guard texts.isEmpty else {
                return "HTTP \(status): \(texts.joined(separator: " "))\(advice)"
            }
            return "HTTP \(status)" + (status == 404 ? ": check that --url is a FHIR base" : "")
        }
        /// The failure is due to the resource that was sent, so other requests may succeed.
        var isRejection: Bool { [400, 409, 410, 412, 413, 422].contains(status) }
    }

    /// Receives the body of a 200 response. A retry starts again at offset 0.
    typealias Sink = (_ offset: Int, _ bytes: [UInt8]) throws -> Void

    private struct SinkFailure: Error { var cause: any Error }
    private static let responseBytesMax = 128 << 20

    let servers: Servers
    private var current = 0
    private var connection: HTTPConnection?

    init(_ servers: Servers) { self.servers = servers }

    /// Repeats the request on the next URL after 429, 502, 503, 504 or a lost connection, until the
    /// timeout has passed since the first failure and every URL has been tried.
    ///
    /// - Parameter path: relative to the base, and already percent-encoded. It is evaluated for each attempt.
    ///   A new value means that a download has made progress, so the timeout starts again.
    func send(
        _ method: HTTPMethod, _ path: @autoclosure () -> String, headers: HTTPHeaders = [:],
        body: [UInt8] = [],
        sink: Sink? = nil
    ) throws -> Response {
        var failingSince: ContinuousClock.Instant?
        var (attempts, handshakeFailures, mayBeApplied) = (0, 0, false)
        var headers = headers
        while true {
            if let token = servers.token {
                headers.replaceOrAdd(name: "Authorization", value: try token.header())
            }
            let (base, target) = (servers.bases[current], path())
            var cause: String
            var pause = min(0.05 * Double(1 << min(attempts / servers.bases.count, 6)), 2)
            do {
                let open = try connection ?? connect(base)
                connection = open
                servers.outage.connected()
                open.send(head(method, target, base, headers, body.count), body: body)
                let response = try receive(open, from: base, sink)
                guard [429, 502, 503, 504].contains(response.status) else { return response }
                mayBeApplied = mayBeApplied || [502, 504].contains(response.status)
                cause = response.cause
                if servers.bases.count == 1 { pause = max(pause, response.retryAfter ?? 0) }
            } catch let failure as SinkFailure {
                connection = nil
                throw failure.cause
            } catch {
                let handshake = HandshakeFailure.describe(error)
                if handshake != nil { handshakeFailures += 1 }
                mayBeApplied = mayBeApplied || connection != nil && handshake == nil
                cause = handshake ?? (error as? ToolError)?.description ?? ErrorText.describe(error)
            }
            connection = nil
            current = (current + 1) % servers.bases.count
            if path() != target { (failingSince, attempts, handshakeFailures) = (nil, 0, 0) }
            attempts += 1
            let since = failingSince ?? .now
            failingSince = since
            let left =
                servers.outage.retrySeconds(timeout: servers.timeout) - (.now - since) / .seconds(1)
            // Waiting does not fix a wrong certificate.
            let isOver = left <= 0 || handshakeFailures == attempts
            if isOver, attempts >= servers.bases.count {
                var failure = ToolError("no server is available; \(base.url): \(cause)")
                failure.isOutcomeUnknown = mayBeApplied && method != .GET
                throw failure
            }
            if attempts >= servers.bases.count {
                servers.outage.report(
                    "\(base.url): \(cause); retrying for up to \(Int(left.rounded(.up))) s")
            }
            Thread.sleep(forTimeInterval: max(0, min(pause, left)))
        }
    }

    private func connect(_ base: Servers.Base) throws -> HTTPConnection {
        try HTTPConnection(
            host: base.host, port: base.port, security: base.isSecure ? servers.security : nil,
            timeout: servers.timeout)
    }

    private func head(
        _ method: HTTPMethod, _ path: String, _ base: Servers.Base, _ headers: HTTPHeaders,
        _ length: Int
    ) -> HTTPRequestHead {
        var headers = headers
        headers.add(name: "Host", value: base.authority)
        if !headers.contains(name: "Accept") {
            headers.add(name: "Accept", value: "application/fhir+json")
        }
        if length > 0 {
            headers.add(name: "Content-Type", value: "application/fhir+json")
            headers.add(name: "Content-Length", value: "\(length)")
        }
        let uri = path.isEmpty && !base.path.isEmpty ? base.path : "\(base.path)/\(path)"
        return HTTPRequestHead(version: .http1_1, method: method, uri: uri, headers: headers)
    }

    private func receive(_ open: HTTPConnection, from base: Servers.Base, _ sink: Sink?) throws
        -> Response
    {
        var response = Response(status: 0, headers: [:])
        var (offset, isKeepAlive) = (0, false)
        func deliver(_ bytes: [UInt8], to sink: Sink) throws {
            do { try sink(offset, bytes) } catch { throw SinkFailure(cause: error) }
            offset += bytes.count
        }
        while true {
            let part = try open.receive {
                servers.outage.report("\(base.url): waiting for a response")
            }
            switch part {
            case .head(let head):
                response = Response(status: Int(head.status.code), headers: head.headers)
                isKeepAlive = head.isKeepAlive
                if let sink, response.status == 200 { try deliver([], to: sink) }
            case .body(let buffer):
                if let sink, response.status == 200 {
                    try deliver(Array(buffer: buffer), to: sink)
                    continue
                }
                response.body += Array(buffer: buffer)
                guard response.body.count <= Self.responseBytesMax else {
                    throw SinkFailure(
                        cause: ToolError("a response exceeds \(Self.responseBytesMax) bytes"))
                }
            case .end:
                if !isKeepAlive { connection = nil }
                return response
            }
        }
    }
}

extension FHIRClient.Response {
    /// Seconds, at most 60.
    var retryAfter: Double? {
        headers.first(name: "Retry-After").flatMap { UInt($0) }.map { Double(min($0, 60)) }
    }
}

extension JSONValue {
    /// The text of an `OperationOutcome.issue`.
    var diagnostics: String? { self["diagnostics"]?.string ?? self["details"]?["text"]?.string }
}
