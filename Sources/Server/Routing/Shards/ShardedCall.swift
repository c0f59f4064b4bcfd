import NIOCore
import Primitives
import RPC
import RecordModel
import StoreAPI
import SwiftProtobuf
import WireProtocol

/// A client's call for a sharded keyspace, which this member turns into calls for shards (docs/operations/shards.md).
/// The members that serve those check the credentials.
struct ShardedCall: Sendable {
    /// The shard has been replaced, or has no replica that serves. The call had no effect.
    struct Moved: Error {}

    /// How long a call waits for a split or merge to commit.
    private static let patience: Duration = .seconds(7)
    static let mapPollInterval: Duration = .milliseconds(50)

    let call: RPCCallContext
    let keyspace: KeyspaceID
    let store: any Store
    let incarnation: UInt64
    /// The client's, except in work that outlasts its call.
    var deadline: NIODeadline?
    private let connections: KeyspaceRouter.Connections

    init(
        _ call: RPCCallContext, _ map: ShardMap, _ store: any Store,
        _ connections: @escaping KeyspaceRouter.Connections
    ) {
        self.call = call
        deadline = call.deadline
        self.store = store
        self.connections = connections
        (keyspace, incarnation) = (map.keyspace, map.incarnation)
    }

    var unsupported: EtcdError {
        if keyspace.isFHIR {
            return .precondition(
                "keyspace \(keyspace) is a partitioned FHIR base, which cannot be mirrored, watched or changed by key; use its FHIR API, or read one partition as keyspace \(keyspace).1"
            )
        }
        if call.path.hasPrefix("/spine.v1.Transfer/") {
            return .precondition("a sharded keyspace cannot be mirrored")
        }
        return .acrossShards(String(call.path.split(separator: ".").last ?? ""))
    }

    func unary(_ message: ByteBuffer, _ reply: RPCReply) {
        let task = Task {
            do {
                reply.succeed(
                    try await admitting {
                        try await respond(to: call.path, message)
                    })
            } catch {
                reply.fail(Self.status(of: error))
            }
        }
        call.onCancel { task.cancel() }
    }

    func bidirectional(_ writer: RPCStreamWriter) -> any RPCStreamHandler {
        switch call.path {
        case MethodPath.Watch.watch where keyspace.isFHIR,
            MethodPath.Records.feed
        where keyspace.isFHIR && call.metadata.value(for: "spine-partition") != nil:
            RefusedStream(unsupported, writer)
        case MethodPath.Records.feed:
            TaskStream(writer) {
                try await admit(); try await feed($0, writer)
            }
        case MethodPath.Records.pipeline:
            TaskStream(writer) {
                try await admit(); try await pipeline($0, writer)
            }
        case MethodPath.Watch.watch:
            TaskStream(writer) {
                try await admit(); try await watch($0, writer)
            }
        default: RefusedStream(unsupported, writer)
        }
    }

    /// Fails unless the caller has some permission in the keyspace. This member checks it, so it needs no shard.
    func admit() async throws {
        guard let own = connections(store.member, false) else { throw Moved() }
        var metadata = Relay.metadata(of: call, keyspace)
        metadata.add(ShardInstruction.admitOnly.rawValue, "1")
        _ = try await own.unary(MethodPath.Records.retention, ByteBuffer(), metadata: metadata)
    }

    /// This member's own refusals tell where shards begin, so only a user of the keyspace gets them.
    private func admitting<Value>(_ body: () async throws -> Value) async throws -> Value {
        do { return try await body() } catch let refusal as EtcdError {
            try await admit()
            throw refusal
        }
    }

    static func status(of error: any Error) -> RPCStatus {
        switch error {
        case let error as RPCClientError: error.status
        case let error as RPCStatus: error
        case let error as EtcdError: RPCStatus(error)
        case is Moved: RPCStatus(EtcdError.noLeader)
        case is CancellationError: RPCStatus(.cancelled, "cancelled by the client")
        default: RPCStatus(.internalError, "spine: a shard's response cannot be decoded")
        }
    }

    /// As far as this member has applied group 0.
    func map() throws(EtcdError) -> ShardMap {
        guard let map = store.shards(of: keyspace), map.incarnation == incarnation else {
            throw .unknownKeyspace(keyspace.name)
        }
        return map
    }

    /// Runs `body` again, with a newer map, for as long as it finds a shard moved.
    @_semantics("optimize.sil.specialize.generic.never")
    func retrying<Value>(_ body: (ShardMap) async throws -> Value) async throws -> Value {
        let end = ContinuousClock.now + Self.patience
        while true {
            let used = try map()
            do { return try await body(used) } catch is Moved {}
            for _ in 0..<20 where try map().shards == used.shards {
                try await Task.sleep(for: .milliseconds(5))
            }
            // It must not time out while nothing was done, which would look like an unknown outcome.
            let isLate = deadline.map { $0 - .now() < .milliseconds(250) } ?? false
            guard ContinuousClock.now < end, !isLate else { throw Moved() }
        }
    }

    func groups(_ map: ShardMap, author: RequestContext? = nil) -> KeyspaceGroups {
        KeyspaceGroups(
            map, store: store, connections: { [connections] in connections($0, false) },
            author: author)
    }

    func metadata(for shard: ShardMap.Shard) -> RPCMetadata {
        var metadata = Relay.metadata(of: call, keyspace)
        metadata.add(ShardInstruction.shard.rawValue, "\(shard.number)")
        return metadata
    }

    /// The members that serve the shard, in the order in which to try them.
    func members(of shard: ShardMap.Shard, isLasting: Bool) -> [RPCClient] {
        switch store.location(of: keyspace.shard(shard.number)) {
        case .here: [connections(store.member, isLasting)].compactMap(\.self)
        case .elsewhere(let nodes): nodes.compactMap { connections($0, isLasting) }
        case .unknown: []
        }
    }

    /// As far as this member knows. A shard that has just been replaced does not count as lost.
    func lacksMajority(_ shard: ShardMap.Shard) -> Bool {
        store.availability(of: keyspace.shard(shard.number))?.hasMajority == false
    }

    /// Refuses at once what would wait for a leader in vain. Such calls would fill a pipeline, and hold a session's
    /// tokens, at the cost of the other shards.
    func checkMajority(of shard: ShardMap.Shard) throws(RPCClientError) {
        guard lacksMajority(shard) else { return }
        throw RPCClientError(status: RPCStatus(EtcdError.noLeader), wasSent: false)
    }

    func send(
        _ path: String, _ message: ByteBuffer, to shard: ShardMap.Shard,
        with instruction: (name: ShardInstruction, value: String)? = nil
    ) async throws -> ByteBuffer {
        var metadata = metadata(for: shard)
        if let instruction { metadata.add(instruction.name.rawValue, instruction.value) }
        let outcome = await Failover.run(over: members(of: shard, isLasting: false)) {
            member throws(RPCClientError) in
            let timeout = deadline.map {
                Duration.nanoseconds(max(1, ($0 - .now()).nanoseconds))
            }
            return try await member.unary(path, message, metadata: metadata, timeout: timeout)
        } decide: {
            FailoverPolicy.shard(path: path, request: message).step(after: MemberFailure($0))
        }
        switch outcome {
        case .served(let response): return response
        case .failed(let error): throw error
        case .unserved: throw Moved()
        }
    }

    func send<Response: Message>(_ path: String, _ request: some Message, to shard: ShardMap.Shard)
        async throws
        -> Response
    {
        try Response(try await send(path, try request.buffer(), to: shard))
    }

    /// Any member may have a shard, so the list is that of `system`.
    func members(_ request: ByteBuffer) async throws -> ByteBuffer {
        guard let own = connections(store.member, false) else { throw Moved() }
        return try await own.unary(call.path, request, metadata: Relay.metadata(of: call, .system))
    }

    /// The shard of an operation that needs one sequence of revisions for its keys.
    ///
    /// - Parameter alternative: what works across shards instead.
    func onlyShard(
        of keys: KeyInterval, in map: ShardMap, for what: String,
        alternative: String = "spine.v1.Records/Write (SpineSession), which is atomic across shards"
    ) throws(EtcdError) -> ShardMap.Shard {
        let shards = map.shards(of: keys)
        guard shards.count == 1 else {
            throw .acrossShards(
                "\(what) of keys in several shards",
                advice: "send one for each partition, or use \(alternative)")
        }
        return shards[0]
    }

    /// Refuses a read at a revision from before these keys were merged, or whose history the shard did not get.
    func check(_ keys: KeyInterval, at revision: Int64, in shard: ShardMap.Shard) throws(EtcdError)
    {
        guard revision > 0 else { return }
        if Revision(revision) < shard.floor(of: keys) { throw .compacted }
        if Revision(revision) < shard.ordered(keys) {
            throw .acrossShards(
                "a read at a revision from before the shards of its keys were merged")
        }
    }
}

extension Message {
    init(_ buffer: ByteBuffer) throws { try self.init(serializedBytes: Array(buffer: buffer)) }

    func buffer() throws -> ByteBuffer { ByteBuffer(bytes: try serializedBytes() as [UInt8]) }
}
