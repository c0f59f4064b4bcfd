import NIOCore
import RPC
import RecordModel
import StoreAPI
import Synchronization
import Telemetry
import WireProtocol

/// One call that this member passes to another, with the client's credentials, address and deadline.
struct Relay: Sendable {
    /// Between two looks at a client that does not read. The other member is held back by flow control meanwhile.
    static let writablePollInterval: Duration = .milliseconds(5)

    let call: RPCCallContext
    let members: [RPCClient]
    let metadata: RPCMetadata

    /// - Parameter members: tried in order, for as long as `FailoverPolicy.relay` allows.
    init(_ call: RPCCallContext, _ keyspace: KeyspaceID, to members: [RPCClient]) {
        self.call = call
        self.members = members
        metadata = Self.metadata(of: call, keyspace)
    }

    static func metadata(of call: RPCCallContext, _ keyspace: KeyspaceID) -> RPCMetadata {
        call.trace?.note { $0.isForwarded = true }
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

    /// Unlike "no leader", it does not make etcd's clients give up their watches.
    private static let notKept = EtcdError.notApplied(
        "the member with the replica was lost")

    private func step(after error: RPCClientError, _ request: ByteBuffer?) -> Failover.Step {
        FailoverPolicy.relay(path: call.path, request: request).step(after: MemberFailure(error))
    }

    /// The first member serves nearly every call, so that attempt runs on the event loops, without a task.
    func unary(_ message: ByteBuffer, _ reply: RPCReply) {
        guard let first = members.first, !call.isCancelled else {
            return reply.fail(Self.nobodyServes)
        }
        let retry = Mutex<Task<Void, Never>?>(nil)
        let cancel = first.unary(call.path, message, metadata: metadata, timeout: timeout) {
            result in
            switch result {
            case .success(let response): reply.succeed(response)
            case .failure(let error) where step(after: error, message) == .nextMember:
                retry.withLock { $0 = Task { await failOver(message, reply) } }
            case .failure(let error): reply.fail(error.status)
            }
        }
        // A call has one handler, and the first attempt may have failed already.
        call.onCancel {
            cancel()
            retry.withLock { $0 }?.cancel()
        }
    }

    private func failOver(_ message: ByteBuffer, _ reply: RPCReply) async {
        let outcome = await Failover.run(over: members.dropFirst()) {
            member throws(RPCClientError) in
            guard !call.isCancelled else {
                throw RPCClientError(status: Self.nobodyServes, wasSent: false)
            }
            return try await member.unary(call.path, message, metadata: metadata, timeout: timeout)
        } decide: {
            step(after: $0, message)
        }
        switch outcome {
        case .served(let response): reply.succeed(response)
        case .failed(let error): reply.fail(error.status)
        case .unserved: reply.fail(Self.nobodyServes)
        }
    }

    func stream(_ message: ByteBuffer, _ writer: RPCStreamWriter) {
        let task = Task {
            let status = await copyResponses(to: writer) {
                $0.serverStreaming(call.path, message, metadata: metadata, timeout: timeout)
            }
            writer.finish(status)
        }
        call.onCancel { task.cancel() }
    }

    func bidirectional(_ writer: RPCStreamWriter) -> any RPCStreamHandler {
        RelayedStream(self, writer)
    }

    /// Passes on the responses of the first member that gives any.
    ///
    /// - Parameters:
    ///   - open: starts the call at a member; nil if the client's requests are no longer kept.
    ///   - responded: called before each response is passed on.
    /// - Returns: the status that ends the client's call.
    func copyResponses(
        to writer: RPCStreamWriter, open: (RPCClient) -> RPCMessageStream?,
        responded: () -> Void = {}
    ) async -> RPCStatus {
        var hasResponded = false
        let outcome = await Failover.run(over: members) {
            member throws(RPCClientError) -> RPCStatus in
            guard let responses = open(member) else { return RPCStatus(Self.notKept) }
            for try await message in responses {
                hasResponded = true
                responded()
                writer.write(message)
                while !writer.isWritable, !writer.isClosed,
                    (try? await Task.sleep(for: Self.writablePollInterval)) != nil
                {}
            }
            return .ok
        } decide: {
            hasResponded || Task.isCancelled ? .giveUp : step(after: $0, nil)
        }
        switch outcome {
        case .served(let status): return status
        case .failed(let error): return error.status
        case .unserved: return Self.nobodyServes
        }
    }
}
