import EtcdAPI
import Logging
import NIOPosix
import Primitives
import RPC
import RecordModel
import RecordStore
import SpineClient

/// A record store in memory, for the tests of services that use `SpineClient`: it starts at once, leaves nothing
/// behind, and answers what a cluster answers.
public final class InMemorySpine: Sendable {
    private typealias Shards = (server: RPCServer, client: RPCClient)

    private let node: MemoryNode
    private let server: RPCServer
    /// With a sharded keyspace: the server of the single shards, and the connection to it.
    private let shards: Shards?

    /// Empty. To be stopped in the end.
    public init() { (node, server, shards) = Self.start(map: nil) }

    /// With a sharded keyspace, whose shards have their own revisions and refuse what those of a cluster refuse.
    ///
    /// - Parameter keys: the first key of each shard but the first.
    /// - Throws: `invalidArgument`.
    @_disfavoredOverload
    public init(keyspace: String, splitAt keys: [String]) throws(SpineError) {
        guard let id = KeyspaceID(name: keyspace), id.isPlaced, !id.isFHIR else {
            throw SpineError(
                code: .invalidArgument,
                message:
                    "keyspace \(keyspace) cannot be sharded: its name is built in, a FHIR base's, or not \(KeyspaceID.nameRule)"
            )
        }
        var map = ShardMap(
            keyspace: id, incarnation: 1, replicas: 1, partition: .wholeKey, splitBytes: 0)
        do { map = try map.presplit(at: keys.map { Bytes($0.utf8) }) } catch {
            throw SpineError(code: .invalidArgument, message: error.description)
        }
        (node, server, shards) = Self.start(map: map)
    }

    private static func start(map: ShardMap?) -> (MemoryNode, RPCServer, Shards?) {
        let loops = MultiThreadedEventLoopGroup.singleton
        let logger = Logger(label: "spine.memory") { _ in SwiftLogNoOpLogHandler() }
        let node = MemoryNode(eventLoop: loops.next(), map: map)
        let service = MemoryService(node: node)
        let shards: Shards? = map.map { _ in
            let server = RPCServer(
                settings: LocalClient.serverSettings, methods: service.methods(reaching: nil),
                group: loops, logger: logger)
            return (server, server.makeLocalClient())
        }
        let server = RPCServer(
            methods: service.methods(reaching: shards?.client), group: loops, logger: logger)
        return (node, server, shards)
    }

    /// Runs `body` with an empty store and a client of it, and ends both.
    public static func with<Value>(
        isolation: isolated (any Actor)? = #isolation,
        _ body: (SpineClient, InMemorySpine) async throws -> Value
    ) async throws -> Value {
        try await run(body, on: InMemorySpine(), "default", isolation)
    }

    /// The same with a client of a sharded keyspace: see ``init(keyspace:splitAt:)``.
    public static func with<Value>(
        keyspace: String, splitAt keys: [String], isolation: isolated (any Actor)? = #isolation,
        _ body: (SpineClient, InMemorySpine) async throws -> Value
    ) async throws -> Value {
        try await run(
            body, on: InMemorySpine(keyspace: keyspace, splitAt: keys), keyspace, isolation)
    }

    private static func run<Value>(
        _ body: (SpineClient, InMemorySpine) async throws -> Value, on spine: InMemorySpine,
        _ keyspace: String,
        _ isolation: isolated (any Actor)?
    ) async throws -> Value {
        let client = try spine.makeClient(keyspace: keyspace)
        do {
            let value = try await body(client, spine)
            await client.close()
            await spine.stop()
            return value
        } catch {
            await client.close()
            await spine.stop()
            throw error
        }
    }

    /// Those of production, with more patience: the tests of a service share their machine, and what is lost here
    /// is lost by order (`fail`, `loseLeader`).
    public static var clientSettings: SpineClient.Settings {
        var settings = SpineClient.Settings()
        settings.timeout = .seconds(60)
        return settings
    }

    /// Another client, with a connection to each of three members, as in a cluster: so it does what it does there
    /// when one of them fails.
    ///
    /// - Throws: `invalidArgument`.
    public func makeClient(
        keyspace: String = "default", settings: SpineClient.Settings = InMemorySpine.clientSettings
    ) throws(SpineError) -> SpineClient {
        let members = (1...3).map {
            (endpoint: "memory-\($0):2379", rpc: server.makeLocalClient())
        }
        return try SpineClient(local: members, keyspace: keyspace, settings: settings)
    }

    public func stop() async {
        await node.perform { $0.stop() }
        await server.stop(within: .zero)
        await shards?.client.close()
        await shards?.server.stop(within: .zero)
    }

    // MARK: Time

    /// Puts the store's clock forward: leases whose time is over by then have ended, and their keys are gone, when
    /// this returns. Between such jumps the clock goes as all others do.
    ///
    /// Clients keep their leases by their own clocks, which do not jump: put it forward by less than a lease's time,
    /// and the lease lives on.
    public func advance(by duration: Duration) async {
        precondition(duration >= .zero, "the clock does not go back")
        let (seconds, attoseconds) = duration.components
        let nanoseconds = UInt64(seconds) * 1_000_000_000 + UInt64(attoseconds / 1_000_000_000)
        await node.perform { $0.advance(nanoseconds: nanoseconds) }
        // What is due is done after each event; so it is when the next has its turn.
        await node.perform { _ in }
    }

    // MARK: Failures

    /// The next requests of a kind meet a fault. Those that are planned first come first.
    ///
    /// - Parameter times: each attempt counts, and clients try again where that is safe.
    public func fail(_ fault: SpineFault, next requests: SpineRequests, times: Int = 1) async {
        await node.perform { $0.plan(.fault(fault), for: requests, times: times) }
    }

    /// Pauses the next request of a kind, runs `action` to its end, and then lets the request proceed.
    /// This makes a race deterministic: `action` can write between another task's read and its write.
    ///
    /// The pause takes its turn among the faults planned with ``fail(_:next:times:)``.
    ///
    /// - Returns: the task that runs `action`. It throws `CancellationError` if it is cancelled, or the
    ///   store stops, before such a request arrives.
    public func interleave<Value: Sendable>(
        before requests: SpineRequests, _ action: @escaping @Sendable () async throws -> Value
    ) async -> Task<Value, any Error> {
        let (arrivals, arrival) = AsyncStream.makeStream(of: PlannedFault.Resume.self)
        await node.perform { $0.plan(.pause(arrival), for: requests, times: 1) }
        return Task {
            for await resume in arrivals {
                defer { resume() }
                return try await action()
            }
            throw CancellationError()
        }
    }

    /// Requests that were held arrive, in their order (`SpineFault.heldRequest`). Nobody hears what comes of them.
    public func deliver() async {
        for request in await node.perform({ $0.takeHeld() }) {
            await withCheckedContinuation { continuation in request { continuation.resume() } }
        }
    }

    /// Members fall behind: reads that may be old (`SpineFreshness`, `GetOptions.serializable`) see what there is now,
    /// and nothing newer, until `catchUp`. Watches and feeds go on.
    public func fallBehind() async { await node.perform { $0.fallBehind() } }

    public func catchUp() async { await node.perform { $0.catchUp() } }

    /// Nobody leads from now on: all that needs a leader is refused, and watches and feeds end, until `electLeader`.
    /// Clients try again until their timeout.
    public func loseLeader() async { await node.perform { $0.setLeader(false) } }

    public func electLeader() async { await node.perform { $0.setLeader(true) } }

    /// There is too little room: only what gives space back is done, until `SpineClient.endAlarm`.
    public func fillDisk() async {
        await node.perform { $0.setAlarms($0.alarms.union(.noSpace)) }
    }

    /// Forgets what was replaced or deleted up to the newest revision, as an operator or another client may at any
    /// time: whoever is behind with a watch, or reads the past, is told so.
    public func compact(keyspace: String = "default") async {
        guard let keyspace = KeyspaceID(name: keyspace), !keyspace.isPlaced else {
            preconditionFailure("no keyspace \(keyspace): there are \"default\" and \"fhir\"")
        }
        await node.perform { node in
            let shard = node.shard(keyspace)
            _ = shard.apply(.compact(through: shard.store.revision))
        }
    }
}
