import NIOCore
import RPC
import RecordModel
import StoreAPI
import Synchronization
import WireProtocol

/// One call that this member passes to another, with the client's credentials, address and deadline.
struct Relay: Sendable {
    /// Between two looks at a client that does not read. The other member is held back by flow control meanwhile.
    static let writablePollInterval: Duration = .milliseconds(5)

    private let call: RPCCallContext
    private let members: [RPCClient]
    private let metadata: RPCMetadata

    /// - Parameter members: tried in order, for as long as the call has certainly had no effect.
    init(_ call: RPCCallContext, _ keyspace: KeyspaceID, to members: [RPCClient]) {
        self.call = call
        self.members = members
        metadata = Self.metadata(of: call, keyspace)
    }

    static func metadata(of call: RPCCallContext, _ keyspace: KeyspaceID) -> RPCMetadata {
        var credentials = call.credentials
        // It names an admission in this process.
        if case .forwarded = credentials { credentials = .missing }
        var metadata = RPCMetadata(
            forwarding: call, keyspace: keyspace.whole.name, credentials: credentials)
        if call.metadata.needsLeader { metadata.add("hasleader", "true") }
        return metadata
    }

    private var timeout: Duration? {
        call.deadline.map { .nanoseconds(max(1, ($0 - .now()).nanoseconds)) }
    }

    /// Clients take it for a request that was not applied, and repeat it.
    private static let nobodyServes = RPCStatus(EtcdError.noLeader)

    static func hadNoEffect(_ error: RPCClientError) -> Bool {
        !error.wasSent
            || [KeyspaceRouter.notHere.message, EtcdError.untrusted.message].contains(
                error.status.message)
    }

    func unary(_ message: ByteBuffer, _ reply: RPCReply, from index: Int = 0) {
        guard index < members.count, !call.isCancelled else { return reply.fail(Self.nobodyServes) }
        let cancel = members[index].unary(call.path, message, metadata: metadata, timeout: timeout)
        { result in
            switch result {
            case .success(let response): reply.succeed(response)
            case .failure(let error) where Self.hadNoEffect(error):
                unary(message, reply, from: index + 1)
            case .failure(let error): reply.fail(error.status)
            }
        }
        call.onCancel(cancel)
    }

    func stream(_ message: ByteBuffer, _ writer: RPCStreamWriter) {
        let task = Task {
            for member in members {
                let responses = member.serverStreaming(
                    call.path, message, metadata: metadata, timeout: timeout)
                if let status = await Self.copy(responses, to: writer) {
                    return writer.finish(status)
                }
            }
            writer.finish(Self.nobodyServes)
        }
        call.onCancel { task.cancel() }
    }

    /// Only the first member is tried, because the requests are not kept. The client opens the stream again.
    func bidirectional(_ writer: RPCStreamWriter) -> any RPCStreamHandler {
        guard let member = members.first else { return RefusedStream(.noLeader, writer) }
        let (requests, responses) = member.bidirectional(
            call.path, metadata: metadata, timeout: timeout)
        let task = Task {
            writer.finish(await Self.copy(responses, to: writer) ?? Self.nobodyServes)
        }
        return RelayedRequests(requests, writer, task)
    }

    /// - Returns: nil if the call had no effect.
    private static func copy(_ responses: RPCMessageStream, to writer: RPCStreamWriter) async
        -> RPCStatus?
    {
        var hasResponded = false
        do {
            for try await message in responses {
                hasResponded = true
                writer.write(message)
                while !writer.isWritable, !writer.isClosed,
                    (try? await Task.sleep(for: writablePollInterval)) != nil
                {}
            }
            return .ok
        } catch {
            return !hasResponded && hadNoEffect(error) ? nil : error.status
        }
    }
}

/// Passes a client's requests on, and stops reading them while the other member does not take them.
private final class RelayedRequests: RPCStreamHandler {
    private static let unsentBytesMax = 1 << 20
    /// What a message counts for besides its bytes, so that empty ones are bounded too.
    private static let messageOverheadBytes = 128

    private let requests: RPCRequestWriter
    private let writer: RPCStreamWriter
    private let responses: Task<Void, Never>
    private let unsentBytes = Atomic(0)

    init(_ requests: RPCRequestWriter, _ writer: RPCStreamWriter, _ responses: Task<Void, Never>) {
        self.requests = requests
        self.writer = writer
        self.responses = responses
    }

    func received(message: ByteBuffer) {
        let bytes = message.readableBytes + Self.messageOverheadBytes
        if unsentBytes.add(bytes, ordering: .relaxed).newValue > Self.unsentBytesMax {
            writer.pauseReading()
        }
        requests.write(message) { [self] in
            let (old, new) = unsentBytes.subtract(bytes, ordering: .relaxed)
            if old > Self.unsentBytesMax, new <= Self.unsentBytesMax { writer.resumeReading() }
        }
    }

    func receivedHalfClose() { requests.finish() }
    func cancelled() { responses.cancel() }
}
