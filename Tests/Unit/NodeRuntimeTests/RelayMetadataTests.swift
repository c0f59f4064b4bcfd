import EtcdAPI
import Logging
import NIOCore
import NIOPosix
import RPC
import RecordModel
import StoreAPI
import Testing
import WireProtocol

@testable import Routing

/// The metadata that a member sends when it relays a call to another member.
@Suite(.timeLimit(.minutes(1))) struct RelayMetadataTests {
    /// For a call from within the process, such as a step of a lock.
    private func relayed(_ metadata: RPCMetadata) async throws -> RPCMetadata {
        let (results, continuation) = AsyncStream.makeStream(of: RPCMetadata.self)
        let method = RPCMethod.unary { _, call, reply in
            continuation.yield(Relay.metadata(of: call, .default))
            reply.succeed(ByteBuffer())
        }
        let server = RPCServer(
            settings: LocalClient.serverSettings, methods: [MethodPath.KV.range: method],
            group: MultiThreadedEventLoopGroup.singleton,
            logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
        let client = server.makeLocalClient(settings: RPCClientSettings())
        _ = try await client.unary(MethodPath.KV.range, ByteBuffer(), metadata: metadata)
        await client.close()
        await server.stop(within: .seconds(1))
        continuation.finish()
        return try #require(await results.first { _ in true })
    }

    @Test func aTokenIsRelayedButALocalIdentityIsNot() async throws {
        #expect(try await relayed(["token": "t"]).value(for: "token") == "t")
        #expect(try await relayed(["spine-identity": "1:61"]).value(for: "spine-identity") == nil)
    }

    @Test func aRequestForALeaderIsRelayed() async throws {
        #expect(try await relayed(["hasleader": "true"]).needsLeader)
        #expect(try await !relayed([:]).needsLeader)
    }
}
