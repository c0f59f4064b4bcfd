import Glibc
import Logging
import NIOCore
import NIOPosix
import Primitives
import RPC
import RecordModel
import RecordStore
import StoreAPI
import Synchronization
import Testing
import Threading
import WireProtocol

@testable import EtcdAPI
@testable import NodeRuntime
@testable import Routing

/// A long read stops when its client no longer waits for it.
@Suite(.serialized) struct AbandonedScanTests {
    enum Departure: CaseIterable {
        case cancel, deadline, disconnect, gatewayDisconnect
    }

    /// A scan that ends only when it is abandoned, or after a minute so that a test can fail.
    private final class EndlessScan: Sendable {
        private let end = monotonicNanoseconds() + 60_000_000_000
        private let attempts = Atomic(0)
        private let running = Atomic(0)

        func run(_ reader: RecordReader) {
            running.add(1, ordering: .sequentiallyConsistent)
            attempts.add(1, ordering: .sequentiallyConsistent)
            while reader.isAwaited?() == true, monotonicNanoseconds() < end { usleep(1_000) }
            running.subtract(1, ordering: .sequentiallyConsistent)
        }

        /// The second attempt is the one without a time limit.
        func untilStarted() async throws {
            try await until("start") { attempts.load(ordering: .sequentiallyConsistent) == 2 }
        }

        func untilStopped() async throws {
            try await until("stop") { running.load(ordering: .sequentiallyConsistent) == 0 }
        }

        private func until(_ event: String, _ condition: () -> Bool) async throws {
            let end = ContinuousClock.now + .seconds(20)
            while !condition() {
                try #require(ContinuousClock.now < end, "the scan did not \(event)")
                try await Task.sleep(for: .milliseconds(5))
            }
        }
    }

    /// The FHIR layer reads this way.
    @Test func cancellingTheTaskStopsTheScan() async throws {
        try await TestCluster.with(nodes: 1) { cluster in
            let node = try #require(cluster.running["n1"]?.node)
            let scan = EndlessScan()
            let task = Task {
                let origin = HTTPRequestOrigin(peer: nil, requestID: nil)
                return await NodeStore(node).scan(.fhir, for: origin) { reader -> Int in
                    scan.run(reader)
                    return 0
                }
            }
            try await scan.untilStarted()
            task.cancel()
            try await scan.untilStopped()
            #expect(await task.value == .failure(.readTimedOut))
        }
    }

    @Test(arguments: Departure.allCases)
    func aClientThatLeavesStopsTheScan(_ departure: Departure) async throws {
        try await TestCluster.with(nodes: 1) { cluster in
            let node = try #require(cluster.running["n1"]?.node)
            let scan = EndlessScan()
            let etcd = EtcdService(store: NodeStore(node))
            let range = etcd.unary(Etcdserverpb_RangeRequest.self) { _, call in
                etcd.read(call.context(.default), linearizable: false, isScan: true, call) {
                    reader in
                    scan.run(reader)
                    return Etcdserverpb_RangeResponse()
                }
            }
            let loops = MultiThreadedEventLoopGroup.singleton
            let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
            let local = LocalClient(limits: node.configuration.storeLimits)
            let server = RPCServer(
                methods: [MethodPath.KV.range: range],
                http1: HTTPStatusService(
                    store: NodeStore(node), gateway: JSONGateway(client: local)
                ).handler,
                group: loops, logger: logger)
            local.connect(to: server)
            let port = try #require(try await server.start(host: "127.0.0.1", port: 0).port)
            let client = RPCClient(host: "127.0.0.1", port: port, group: loops, logger: logger)

            if departure == .gatewayDisconnect {
                let channel = try await ClientBootstrap(group: loops)
                    .connect(host: "127.0.0.1", port: port).get()
                let request = "POST /v3/kv/range HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\n{}"
                try await channel.writeAndFlush(ByteBuffer(string: request)).get()
                try await scan.untilStarted()
                try await channel.close().get()
            } else {
                let timeout: Duration? = departure == .deadline ? .seconds(2) : nil
                let call = Task {
                    try? await client.unary(MethodPath.KV.range, ByteBuffer(), timeout: timeout)
                }
                if departure == .deadline {
                    #expect(await call.value == nil)
                } else {
                    try await scan.untilStarted()
                }
                if departure == .cancel { call.cancel() }
                if departure == .disconnect { await client.close() }
            }
            try await scan.untilStopped()
            await client.close()
            await local.close()
            await server.stop(within: .seconds(1))
        }
    }
}
