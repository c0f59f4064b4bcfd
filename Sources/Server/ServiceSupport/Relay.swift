import NIOCore
import RPC
import RecordModel
import StoreAPI
import WireProtocol

/// One call that this member passes to another, with the client's credentials, address and deadline.
struct Relay: Sendable {
    /// Between two looks at a client that does not read. The other member is held back by flow control meanwhile.
    static let writablePollInterval: Duration = .milliseconds(5)

    let call: RPCCallContext
    let members: [RPCClient]
    let metadata: RPCMetadata

    /// - Parameter members: tried in order, for as long as `mayRepeat` allows.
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

    var timeout: Duration? {
        call.deadline.map { .nanoseconds(max(1, ($0 - .now()).nanoseconds)) }
    }

    /// Clients take it for a request that was not applied, and repeat it.
    static let nobodyServes = RPCStatus(EtcdError.noLeader)

    private static func hadNoEffect(_ error: RPCClientError) -> Bool {
        !error.wasSent
            || [KeyspaceRouter.notHere.message, EtcdError.untrusted.message].contains(
                error.status.message)
    }

    /// Methods that change nothing, or the same however often they are called.
    private static let idempotent: Set = [
        MethodPath.KV.range, MethodPath.Watch.watch, MethodPath.Lease.keepAlive,
        MethodPath.Lease.timeToLive,
        MethodPath.Lease.leases, MethodPath.Election.leader, MethodPath.Election.observe,
        MethodPath.Cluster.memberList, MethodPath.Records.get, MethodPath.Records.query,
        MethodPath.Records.history, MethodPath.Records.feed, MethodPath.Records.retention,
        MethodPath.Records.keepSession, MethodPath.trusted(MethodPath.Records.keepSession),
        MethodPath.Transfer.read, MethodPath.Backup.status, MethodPath.Recovery.status,
    ]

    /// Whether a call that has given no response may go to another member. A write that was sent never does: a paused
    /// member may still apply it.
    ///
    /// - Parameter request: nil for a stream of requests.
    static func mayRepeat(_ path: String, _ request: ByteBuffer?, after error: RPCClientError)
        -> Bool
    {
        if hadNoEffect(error) { return true }
        guard error.isConnectionLost else { return false }
        guard path == MethodPath.KV.txn else { return idempotent.contains(path) }
        return request.flatMap { try? Etcdserverpb_TxnRequest($0) }?.onlyReads ?? false
    }

    func unary(_ message: ByteBuffer, _ reply: RPCReply, from index: Int = 0) {
        guard index < members.count, !call.isCancelled else { return reply.fail(Self.nobodyServes) }
        let cancel = members[index].unary(call.path, message, metadata: metadata, timeout: timeout)
        { result in
            switch result {
            case .success(let response): reply.succeed(response)
            case .failure(let error) where Self.mayRepeat(call.path, message, after: error):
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
                if let status = await copy(responses, to: writer) {
                    return writer.finish(status)
                }
            }
            writer.finish(Self.nobodyServes)
        }
        call.onCancel { task.cancel() }
    }

    func bidirectional(_ writer: RPCStreamWriter) -> any RPCStreamHandler {
        RelayedStream(self, writer)
    }

    /// - Parameter responded: called before each response is passed on.
    /// - Returns: nil if the call may go to another member.
    func copy(
        _ responses: RPCMessageStream, to writer: RPCStreamWriter, responded: () -> Void = {}
    ) async -> RPCStatus? {
        var hasResponded = false
        do {
            for try await message in responses {
                hasResponded = true
                responded()
                writer.write(message)
                while !writer.isWritable, !writer.isClosed,
                    (try? await Task.sleep(for: Self.writablePollInterval)) != nil
                {}
            }
            return .ok
        } catch {
            let mayRepeat =
                !hasResponded && !Task.isCancelled && Self.mayRepeat(call.path, nil, after: error)
            return mayRepeat ? nil : error.status
        }
    }
}

extension Etcdserverpb_TxnRequest {
    fileprivate var onlyReads: Bool {
        (success + failure).allSatisfy { operation in
            switch operation.request {
            case .requestRange: true
            case .requestTxn(let nested): nested.onlyReads
            case .requestPut, .requestDeleteRange, nil: false
            }
        }
    }
}
