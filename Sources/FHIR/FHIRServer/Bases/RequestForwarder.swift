import struct Foundation.Data
import FHIRDatabase
import NIOCore
import RPC
import ResourceLimits
import SwiftProtobuf
import WireProtocol

/// Passes one HTTP request to another member, which authenticates, throttles and audits it.
///
/// The body is read only after that member has admitted the request. The response is held back by flow control while
/// the client does not read.
struct RequestForwarder {
    /// What the connection to the other member buffers of one response.
    private static let bufferedBytesMax = 2 * RPCClientSettings().streamWindowBytes

    private let request: ServerRequest
    private let head: RequestHead
    private let limits: FHIRLimits
    private let memory: MemoryBudget

    init(_ request: ServerRequest, limits: FHIRLimits, memory: MemoryBudget) {
        var dated = request
        dated.headers[.arrival] = RequestArrival.current.map { "\($0.earliest)" }
        self.request = dated
        head = RequestHead(request)
        self.limits = limits
        self.memory = memory
    }

    /// - Returns: nil if no member served the request, and it may be sent again.
    func send(_ upload: inout Upload, toOneOf members: [RPCClient]) async throws(FHIRFailure)
        -> ServerResponse?
    {
        let outcome = await Failover.run(over: members) { member throws(AttemptFailure) in
            try await send(&upload, to: member)
        } decide: {
            if case .member(.notServed) = $0 { .nextMember } else { .giveUp }
        }
        let reason = "the member that served the request was lost"
        switch outcome {
        case .served(let response): return response
        case .unserved, .failed(.member(.notServed)): return nil
        case .failed(.member(.abandoned)): throw FHIRFailure(.unavailable(reason: reason))
        case .failed(.member(.outcomeUnknown)): throw FHIRFailure(.outcomeUnknown(reason: reason))
        case .failed(.upload(let failure)): throw failure
        }
    }

    private enum AttemptFailure: Error {
        case member(ForwardingFailure)
        /// The client's body could not be read.
        case upload(FHIRFailure)
    }

    private func send(_ upload: inout Upload, to member: RPCClient) async throws(AttemptFailure)
        -> ServerResponse
    {
        let client = upload.client
        let (requests, responses) = member.bidirectional(MethodPath.FHIRForwarding.exchange)
        requests.write(RequestPart.with { $0.head = .init(request, from: client) }.encodedPart) {}
        var isSending = head.hasBody
        if !isSending { requests.finish() }
        let sent = MemoryReservation(.processing, in: memory)
        defer { sent.forceResize(to: 0) }
        var (hasReadBody, isCancellable) = (false, false)
        while true {
            let next =
                isCancellable
                ? await client.whileConnected { await Self.next(of: responses) }
                : await Self.next(of: responses)
            let error: RPCClientError
            switch next {
            case .success(.bodyBytesMax), .success(.bodyPieceBytes):
                guard isSending else { continue }
                var body: ByteBuffer = try await read(try? next.get(), from: &upload)
                sent.forceResize(to: body.readableBytes)
                while let bytes = body.readBodyPart() {
                    requests.write(RequestPart.with { $0.body = bytes }.encodedPart) {}
                }
                (isSending, hasReadBody) = (upload.isIncomplete, true)
                if !isSending { requests.finish() }
                continue
            case .success(.isCancellable):
                isCancellable = true
                continue
            case .success(.head(let start)):
                if isSending { requests.finish() }
                do throws(RPCClientError) {
                    return try await response(start, responses, to: client)
                } catch let failure {
                    error = failure
                }
            case .success(.body), .success(nil): error = Self.malformed
            case .failure(let failure): error = failure
            }
            throw .member(
                ForwardingFailure(
                    error, method: head.method, hasBody: head.hasBody, hasReadBody: hasReadBody,
                    isCancellable: isCancellable))
        }
    }

    /// The body, or the piece of it that the other member has asked for.
    private func read(_ asked: ResponsePart.OneOf_Part?, from upload: inout Upload)
        async throws(AttemptFailure) -> ByteBuffer
    {
        var limits = limits
        do throws(FHIRFailure) {
            if case .bodyPieceBytes(let count) = asked {
                return try await upload.receivePiece(of: Int(count), limits: limits, memory: memory)
            }
            if case .bodyBytesMax(let count) = asked { limits.bodyBytesMax = Int(clamping: count) }
            return try await upload.receive(limits: limits, memory: memory)
        } catch {
            throw .upload(error)
        }
    }

    private func response(
        _ start: ResponsePart.Head, _ responses: RPCMessageStream, to client: any FHIRConnection
    ) async throws(RPCClientError) -> ServerResponse {
        guard 200...599 ~= start.status else { throw Self.malformed }
        var response = ServerResponse(status: Int(start.status))
        let length = start.isStreamed ? nil : Int(clamping: start.bodyBytes)
        if let length, length <= SlicingWriter.sliceBytes {
            var body = ByteBuffer()
            while let bytes = try await Self.nextBody(of: responses) { body.writeBytes(bytes) }
            if length > 0 { response.body = .bytes(body) }
        } else {
            let reservation = MemoryReservation(.sending, in: memory) { client.abort() }
            reservation.forceResize(to: min(length ?? .max, Self.bufferedBytesMax))
            response.body = .written(length: length) { writer in
                defer { reservation.forceResize(to: 0) }
                do {
                    while let bytes = try await Self.nextBody(of: responses) {
                        try await writer.write(ByteBuffer(bytes: bytes))
                        reservation.recordProgress()
                    }
                } catch {
                    client.abort()
                    throw error
                }
            }
        }
        response.headers = MessageHeaders(start.headers)
        return response
    }

    private static let malformed = RPCClientError(
        status: RPCStatus(.internalError, "a malformed response"), wasSent: true)

    /// nil at the end.
    private static func next(of responses: RPCMessageStream) async -> Result<
        ResponsePart.OneOf_Part?, RPCClientError
    > {
        var messages = responses.makeAsyncIterator()
        do throws(RPCClientError) {
            guard let message = try await messages.next() else { return .success(nil) }
            guard let part = ResponsePart(part: message)?.part else { throw malformed }
            return .success(part)
        } catch {
            return .failure(error)
        }
    }

    private static func nextBody(of responses: RPCMessageStream) async throws(RPCClientError)
        -> Data?
    {
        switch try await next(of: responses).get() {
        case .body(let bytes): return bytes
        case nil: return nil
        default: throw malformed
        }
    }
}
