import SpineFHIR
import Primitives
import Foundation
import JSON
import NIOCore
import NIOHTTP1
import OutgoingHTTP
import TransportSecurity

/// Drives `SpineFHIR`'s attempts from one dedicated thread, so that bodies of any size stream to and from files.
final class FHIRClient {
    struct Response {
        var status: Int
        var headers: HTTPHeaders
        var body: [UInt8] = []
        /// The request's token, which a proxy's error page may echo.
        var secrets: [String] = []
        var side = Servers.Side.target

        var isSuccess: Bool { 200..<300 ~= status }
        var json: JSONValue? { try? JSONParser.parse(body) }
        /// The errors of an OperationOutcome.
        var issues: [JSONValue] {
            (json?["issue"]?.array ?? []).filter { ["error", "fatal"].contains($0["severity"]) }
        }
        var cause: String {
            let texts = issues.prefix(5).map { $0.located($0.diagnostics ?? "") }
            let advice =
                status == 401 ? " (set the token with \(side.tokenOrigin))" : ""
            guard texts.isEmpty else {
                return "HTTP \(status): \(texts.joined(separator: " "))\(advice)"
            }
            guard status != 404 else {
                return "HTTP 404: check that \(side.urlFlag) is a FHIR base"
            }
            // A proxy's own message. A resource may hold a patient's data.
            let isMessage = !isSuccess && json?["resourceType"] == nil
            let text =
                isMessage
                ? RemoteText.quote(String(decoding: body, as: UTF8.self), hiding: secrets) : ""
            return "HTTP \(status)" + (text.isEmpty ? "" : ": \(text)")
        }
        /// A detail that the server gives programs (docs/reference/fhir-http.md).
        func detail(_ name: String) -> JSONValue? {
            issues.first?["extension"]?.array?.first {
                $0["url"] == .string("urn:spine:issue:" + name)
            }
        }
        /// The failure is due to the resource that was sent, so other requests may succeed.
        var isRejection: Bool { [400, 409, 410, 412, 413, 422].contains(status) }
    }

    /// Receives the body of a 200 response. A retry starts again at offset 0.
    typealias Sink = (_ offset: Int, _ bytes: [UInt8]) throws -> Void

    private struct SinkFailure: Error { var cause: any Error }
    private static let backoff = Backoff(from: .milliseconds(50), to: .seconds(2))
    private static let responseBytesMax = 128 << 20

    let servers: Servers
    private var current = 0
    /// Replaced after a failure, so that a load balancer can choose another server.
    private var http: OutgoingClient?

    init(_ servers: Servers) { self.servers = servers }

    /// Repeats the request on the next URL after 408, 429, 502, 503, 504 or a lost connection, until the
    /// timeout has passed since the first failure and every URL has been tried.
    ///
    /// - Parameter path: relative to the base, and already percent-encoded. It is evaluated for each attempt.
    ///   A new value means that a download has made progress, so the timeout starts again.
    /// - Parameter chunks: in place of `body`, starts a streamed body for each attempt.
    func send(
        _ method: HTTPMethod, _ path: @autoclosure () -> String, headers: HTTPHeaders = [:],
        body: [UInt8] = [], isRead: Bool = false,
        sink: Sink? = nil, chunks: (() throws -> BlockingResponse.Chunks)? = nil
    ) throws -> Response {
        var failingSince: ContinuousClock.Instant?
        // The tools make only writes that can be repeated.
        var attempts = Attempts(
            method == .GET || isRead ? .read : .guarded, from: current, of: servers.bases.count,
            backoff: Self.backoff)
        var headers = headers
        while true {
            if let token = servers.token {
                headers.replaceOrAdd(name: "Authorization", value: try token.header())
            }
            let (base, target) = (servers.bases[current], path())
            let stream = try chunks?()
            var failure: Attempts.Failure
            do {
                var response = try receive(
                    start(method, target, base, headers, body, stream), from: base, sink)
                response.side = servers.side
                response.secrets = headers["Authorization"].map {
                    String($0.trimmingPrefix("Bearer "))
                }
                failure = Attempts.Failure(
                    status: response.status, headers: response.headers,
                    isFacade: headers.contains(name: "X-Request-ID"))
                guard failure.kind == .transient else { return response }
                failure.error.message = response.cause
                failure.retryAfter = .seconds(response.retryAfter ?? 0)
            } catch let failure as SinkFailure {
                http = nil
                throw failure.cause
            } catch {
                let direct = OutgoingClient.DirectFailure(error)
                if direct.mayBeSent { servers.outage.connected() }
                failure = Attempts.Failure(direct)
                // A command outlasts a restart, but waiting does not fix a wrong certificate.
                failure.kind = HandshakeFailure.describe(error) == nil ? .transient : .broken
            }
            http = nil
            failure.error.endpoint = base.url
            if path() != target {
                failingSince = nil
                attempts.progressed()
            }
            let step: Attempts.Step = attempts.failed(failure)
            let since = failingSince ?? .now
            (failingSince, current) = (since, attempts.endpoint)
            if case .sendAtOnce = step { continue }
            let left =
                servers.outage.retrySeconds(timeout: servers.timeout) - (.now - since) / .seconds(1)
            let cause: String = "\(attempts.last.endpoint ?? base.url): \(attempts.last.message)"
            guard case .pause(let pause) = step, left > 0 else {
                var error = ToolError("no server is available; \(cause)")
                error.isOutcomeUnknown = attempts.isInDoubt
                throw error
            }
            servers.outage.report("\(cause); retrying for up to \(Int(left.rounded(.up))) s")
            Thread.sleep(forTimeInterval: min(pause / .seconds(1), left))
        }
    }

    private func start(
        _ method: HTTPMethod, _ path: String, _ base: Servers.Base, _ headers: HTTPHeaders,
        _ body: [UInt8], _ chunks: BlockingResponse.Chunks?
    ) throws -> BlockingResponse {
        // Shorter than the wait for a response, so that a write to a silent host is known not to have been sent.
        let client =
            http
            ?? .toCluster(
                security: servers.security, connectTimeout: .seconds(min(servers.timeout * 0.9, 5)))
        http = client
        var headers = headers
        if !headers.contains(name: "Accept") {
            headers.add(name: "Accept", value: "application/fhir+json")
        }
        if !body.isEmpty || chunks != nil, !headers.contains(name: "Content-Type") {
            headers.add(name: "Content-Type", value: "application/fhir+json")
        }
        return try BlockingResponse(
            to: method, path.isEmpty ? base.url : "\(base.url)/\(path)", headers: headers,
            body: body, chunks: chunks, on: client)
    }

    private func nextPart(of open: BlockingResponse, from base: Servers.Base) throws
        -> HTTPClientResponsePart
    {
        var (deadline, sent) = (DispatchTime.now() + servers.timeout, open.sentBytes)
        while true {
            if let part = try open.next(until: min(deadline, .now() + Outage.noticeIntervalSeconds))
            {
                return part
            }
            if open.sentBytes > sent {
                (deadline, sent) = (.now() + servers.timeout, open.sentBytes)
                continue
            }
            guard .now() < deadline else {
                throw ToolError("no response within \(servers.timeout) seconds")
            }
            servers.outage.report("\(base.url): waiting for a response")
        }
    }

    private func receive(_ open: BlockingResponse, from base: Servers.Base, _ sink: Sink?) throws
        -> Response
    {
        var response = Response(status: 0, headers: [:])
        var offset = 0
        func deliver(_ bytes: [UInt8], to sink: Sink) throws {
            do { try sink(offset, bytes) } catch { throw SinkFailure(cause: error) }
            offset += bytes.count
        }
        while true {
            switch try nextPart(of: open, from: base) {
            case .head(let head):
                response = Response(status: Int(head.status.code), headers: head.headers)
                servers.outage.connected()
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
                return response
            }
        }
    }
}

extension FHIRClient.Response {
    /// Without the position in a generated transaction, which means nothing to the user.
    func cause(ofEntry index: Int, _ target: String) -> String {
        cause.replacing("Bundle.entry[\(index)].resource", with: target.prefix { $0.isLetter })
            .replacing("Bundle.entry[\(index)]: ", with: "").replacing("Entry \(index): ", with: "")
    }

    /// Seconds, at most 60.
    var retryAfter: Double? {
        RetryAfter.wait(in: headers).map { min($0 / Duration.seconds(1), 60) }
    }
}

extension JSONValue {
    /// The text of an `OperationOutcome.issue`.
    var diagnostics: String? { self["diagnostics"]?.string ?? self["details"]?["text"]?.string }

    /// The text after this issue's element, unless it starts with that.
    func located(_ text: String) -> String {
        guard let path = self["expression"]?.array?.first?.string, !text.hasPrefix(path) else {
            return text
        }
        return "\(path): \(text)"
    }
}
