import Foundation
import Glibc
import Logging
import NIOCore
import NIOPosix
import Primitives
import RPC
import RecordModel
import SpineClient
import StoreAPI
import Synchronization
import Testing

@testable import AdminAPI
@testable import EtcdAPI
@testable import NodeRuntime
@testable import RecordsAPI
@testable import Routing

/// Nodes in this process, each on real files and real sockets of its own. `stop` and `start` are
/// what a clean restart is; crashes are tested on real processes (`Tests/Process/Durability`).
final class TestCluster {
    struct Running {
        var node: Node
        var server: RPCServer
    }

    let path = temporaryPath()
    let names: [String]
    private let peerPorts: [Int]
    private let clientPorts: [Int]
    private(set) var running: [String: Running] = [:]
    private let token = UUID().uuidString
    /// Of the nodes that are started from now on.
    var logBytesKept = 512 << 20
    var scrubInterval: Duration = .seconds(3_600)
    var leaseDriftPPM = 0
    var scanNanoseconds = NodeLimits.scanNanoseconds
    var requestPatience: Duration = .seconds(5)
    var levelMax = ClusterLevel.latest

    init(nodes: Int) throws {
        names = (1...nodes).map { "n\($0)" }
        let ports = try Self.freePorts(2 * nodes)
        peerPorts = Array(ports[..<nodes])
        clientPorts = Array(ports[nodes...])
    }

    /// Runs `body` with all nodes at the cluster's level, and stops and removes everything after it.
    static func with(
        nodes: Int, logBytesKept: Int = 512 << 20, scrubInterval: Duration = .seconds(3_600),
        _ body: (TestCluster) async throws -> Void
    ) async throws {
        let cluster = try TestCluster(nodes: nodes)
        cluster.logBytesKept = logBytesKept
        cluster.scrubInterval = scrubInterval
        do {
            for name in cluster.names { try await cluster.start(name) }
            for running in cluster.running.values { await running.node.caughtUp() }
            try await body(cluster)
        } catch {
            await cluster.remove()
            throw error
        }
        await cluster.remove()
    }

    func configuration(_ name: String) throws -> NodeConfiguration {
        guard let index = names.firstIndex(of: name) else { preconditionFailure("no \(name)") }
        let peers = zip(names, peerPorts).map { "\($0)=http://127.0.0.1:\($1)" }
        var configuration = try NodeConfiguration(
            name: name, dataDirectory: "\(path)/\(name)",
            listenClientURLs: "http://127.0.0.1:\(clientPorts[index])",
            advertiseClientURLs: "http://127.0.0.1:\(clientPorts[index])",
            listenPeerURLs: "http://127.0.0.1:\(peerPorts[index])",
            initialAdvertisePeerURLs: "http://127.0.0.1:\(peerPorts[index])",
            initialCluster: peers.joined(separator: ","), clusterState: "new",
            clusterToken: token, zone: "z\(index)", heartbeatMilliseconds: 50,
            electionMilliseconds: 500)
        configuration.logBytesKept = logBytesKept
        configuration.scrubInterval = scrubInterval
        configuration.leaseDriftPPM = leaseDriftPPM
        configuration.scanNanoseconds = scanNanoseconds
        configuration.requestPatience = requestPatience
        configuration.levelMax = levelMax
        configuration.diskReserveBytes = 8 << 20
        return configuration
    }

    /// - Parameter fatal: what to do when the node cannot go on; without one it is an issue of the
    ///   test run (of no test in particular: it is recorded on the node's own thread).
    func start(
        _ name: String,
        fatal: @escaping @Sendable (String) -> Void = {
            Issue.record("a node of a test cluster cannot go on: \($0)")
        }
    ) async throws {
        let logger = Logger(label: name) { _ in SwiftLogNoOpLogHandler() }
        let loops = MultiThreadedEventLoopGroup.singleton
        let node = try Node.open(
            try configuration(name), eventLoops: loops, peerLoops: loops, logger: logger,
            fatal: fatal)
        try await node.start()
        let methods = EtcdService(store: NodeStore(node)).methods
            .merging(RecoveryService(store: NodeStore(node), logger: logger).methods) { first, _ in
                first
            }
            .merging(RecordsService(store: NodeStore(node)).methods) { first, _ in first }
        let server = RPCServer(
            methods: KeyspaceRouter(store: NodeStore(node), connections: nil).routing(methods),
            gates: NodeStore(node).gates,
            http1: HTTPStatusService(store: NodeStore(node)).handler,
            group: loops, logger: logger)
        guard let index = names.firstIndex(of: name) else { preconditionFailure("no \(name)") }
        _ = try await server.start(host: "127.0.0.1", port: clientPorts[index])
        running[name] = Running(node: node, server: server)
    }

    func stop(_ name: String) async {
        guard let stopped = running.removeValue(forKey: name) else { return }
        stopped.node.endWatches()
        await stopped.server.stop(within: .seconds(1))
        await stopped.node.stop()
    }

    func remove() async {
        for name in names { await stop(name) }
        try? FileManager.default.removeItem(atPath: path)
    }

    func client(keyspace: String = "default", settings: SpineClient.Settings = .init()) throws
        -> SpineClient
    {
        try SpineClient(
            endpoints: clientPorts.map { "127.0.0.1:\($0)" }, keyspace: keyspace, settings: settings
        )
    }

    func client(of name: String) throws -> SpineClient {
        guard let index = names.firstIndex(of: name) else { preconditionFailure("no \(name)") }
        return try SpineClient(endpoints: ["127.0.0.1:\(clientPorts[index])"])
    }

    /// The node that leads keyspace `default`, once all that run agree on it.
    func leader() async throws -> String {
        for _ in 0..<600 {
            let seen = running.values.map {
                $0.node.context.board.status(of: KeyspaceID.default.group)?.leader
            }
            if let leader = seen.first ?? nil, seen.allSatisfy({ $0 == leader }),
                let name = running.first(where: { $0.value.node.id.rawValue == leader.rawValue })?
                    .key
            {
                return name
            }
            try await Task.sleep(for: .milliseconds(50))
        }
        throw ConfigurationError("no leader within 30 seconds")
    }

    /// Tests run in parallel, and a port looks free while its node is stopped or has not started yet.
    private static let nextPort = Atomic(Int.random(in: 0..<18_000))

    /// Ports that were free a moment ago, below the range that the system draws from for outgoing
    /// connections: from that range a connection attempt to a node that is down may take the node's
    /// own port, and connect to itself.
    static func freePorts(_ count: Int) throws -> [Int] {
        var ports: [Int] = []
        for _ in 0..<1000 where ports.count < count {
            let port = 12_000 + nextPort.wrappingAdd(1, ordering: .relaxed).newValue % 18_000
            if isFree(port) { ports.append(port) }
        }
        guard ports.count == count else { throw ConfigurationError("no free ports") }
        return ports
    }

    static func isFree(_ port: Int) -> Bool {
        let descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        defer { _ = close(descriptor) }
        var reuse: Int32 = 1
        setsockopt(
            descriptor, SOL_SOCKET, SO_REUSEADDR, &reuse, socklen_t(MemoryLayout<Int32>.size))
        guard let address = try? SocketAddress(ipAddress: "127.0.0.1", port: port) else {
            return false
        }
        return address.withSockAddr { bind(descriptor, $0, socklen_t($1)) == 0 }
    }
}
