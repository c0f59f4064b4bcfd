import AsyncHTTPClient
import Dispatch
import NIOCore
import NIOHTTP1
import OutgoingHTTP
import TransportSecurity

/// The bodies of a command's request and response. They may be files of any size, so an exchange blocks its thread.
package struct Streams {
    /// Receives the body of a 200 response. A retry starts again at offset 0.
    package typealias Sink = (_ offset: Int, _ bytes: [UInt8]) throws -> Void

    let target: () -> String
    private let body: [UInt8]
    private let chunks: (() -> BlockingResponse.Chunks)?
    private let sink: Sink?

    /// - Parameter target: evaluated after each failure. A new value means that a download has made progress, so the
    ///   time limit starts again.
    /// - Parameter chunks: in place of `body`, starts a streamed body for each attempt.
    package init(
        target: @escaping () -> String, body: [UInt8], chunks: (() -> BlockingResponse.Chunks)?,
        sink: Sink?
    ) {
        (self.target, self.body, self.chunks, self.sink) = (target, body, chunks, sink)
    }

    var hasBody: Bool { !body.isEmpty || chunks != nil }

    func exchange(
        _ sent: HTTPClientRequest, with base: BaseURL, on http: OutgoingClient, _ limit: RetryLimit
    ) throws(Attempts.Failure) -> Reply {
        do {
            let open = try BlockingResponse(
                to: sent.method, sent.url, headers: sent.headers, body: body, chunks: chunks?(),
                on: http)
            return try receive(open, from: base, limit)
        } catch let failure as Attempts.Failure {
            throw failure
        } catch {
            var failure = Attempts.Failure(OutgoingClient.DirectFailure(error))
            if failure.mayBeApplied { limit.outage?.connected() }
            // A command outlasts a restart, but waiting does not fix a wrong certificate.
            failure.kind = HandshakeFailure.describe(error) == nil ? .transient : .broken
            throw failure
        }
    }

    private func receive(_ open: BlockingResponse, from base: BaseURL, _ limit: RetryLimit) throws
        -> Reply
    {
        var (reply, kept, offset) = (Reply(status: 0, headers: [:]), [UInt8](), 0)
        func deliver(_ bytes: [UInt8]) throws {
            guard let sink, reply.status == 200 else { return kept += bytes }
            do { try sink(offset, bytes) } catch { throw Attempts.Failure(ofCaller: error) }
            offset += bytes.count
        }
        while kept.count <= Transport.responseBytesMax {
            switch try Self.nextPart(of: open, from: base, limit) {
            case .head(let head):
                reply = Reply(status: Int(head.status.code), headers: head.headers)
                limit.outage?.connected()
                try deliver([])
            case .body(let buffer): try deliver(Array(buffer: buffer))
            case .end: return Reply(status: reply.status, headers: reply.headers, body: kept)
            }
        }
        return reply
    }

    private static func nextPart(of open: BlockingResponse, from base: BaseURL, _ limit: RetryLimit)
        throws -> HTTPClientResponsePart
    {
        let seconds: Double = limit.timeout / Duration.seconds(1)
        var (deadline, sent) = (DispatchTime.now() + seconds, open.sentBytes)
        while true {
            let notice: DispatchTime = .now() + Outage.noticeIntervalSeconds
            if let part = try open.next(until: min(deadline, notice)) { return part }
            if open.sentBytes > sent {
                (deadline, sent) = (.now() + seconds, open.sentBytes)
                continue
            }
            guard .now() < deadline else {
                throw FHIRError(.unavailable, "no response within \(seconds) seconds")
            }
            limit.outage?.report("\(base.url): waiting for a response")
        }
    }
}
