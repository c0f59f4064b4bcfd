import Logging
import NIOCore
import NIOPosix
import RPC
import SpineClient
import SwiftProtobuf
import Testing
import WireProtocol

@Suite struct ClientPlacementTests {
    /// Its counts tell which server has responded.
    private func server(_ number: Int64, hasReplica: Bool) -> RPCServer {
        func responding(_ message: some SwiftProtobuf.Message) -> RPCMethod {
            let response = ByteBuffer(bytes: (try? message.serializedBytes() as [UInt8]) ?? [])
            return .unary { _, _, reply in reply.succeed(response) }
        }
        return RPCServer(
            methods: [
                MethodPath.KV.range: responding(
                    Etcdserverpb_RangeResponse.with { $0.count = number }),
                MethodPath.Keyspaces.list: responding(
                    Spine_V1_KeyspacesResponse.with {
                        $0.keyspaces = [.with { $0.servedHere = hasReplica }]
                    }),
            ], group: MultiThreadedEventLoopGroup.singleton,
            logger: Logger(label: "placement") { _ in SwiftLogNoOpLogHandler() })
    }

    @Test(.timeLimit(.minutes(1))) func theClientMovesToAnEndpointWithAReplica() async throws {
        let servers = (1...3).map { server($0, hasReplica: $0 == 3) }
        let client = try SpineClient(
            local: servers.enumerated().map {
                ("n\($0):1", $1.makeLocalClient(settings: RPCClientSettings()))
            }, keyspace: "people",
            settings: .init())
        var used: Set<Int64> = []
        while !used.contains(3) {
            used.insert(Int64(try await client.get(.prefix("k"), GetOptions()).count))
            try await Task.sleep(for: .milliseconds(5))
        }
        #expect(!used.contains(2))
        await client.close()
        for server in servers { await server.stop(within: .seconds(1)) }
    }
}
