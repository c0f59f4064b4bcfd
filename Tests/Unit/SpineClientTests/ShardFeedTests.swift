import struct Foundation.Data
import Logging
import NIOCore
import NIOPosix
import RPC
import SpineClient
import SwiftProtobuf
import Testing
import WireProtocol

@Suite struct ShardFeedTests {
    /// Each stream gives the change after the request's position, and then breaks.
    @Test func aFeedAcrossShardsResumesAfterItsPosition() async throws {
        let feed = RPCMethod.serverStreaming { message, _, writer in
            let request =
                (try? Spine_V1_FeedRequest(serializedBytes: Array(buffer: message))) ?? .init()
            var response = Spine_V1_FeedResponse()
            response.position = Data([(request.position.first ?? UInt8(request.fromRevision)) + 1])
            response.changes = [
                .with { ($0.key, $0.deletion.modRevision) = (response.position, 5) }
            ]
            if request.byPosition {
                writer.write(ByteBuffer(bytes: (try? response.serializedBytes() as [UInt8]) ?? []))
            }
            writer.finish(RPCStatus(.unavailable, "gone"))
        }
        let server = RPCServer(
            methods: [MethodPath.Records.feed: feed], group: MultiThreadedEventLoopGroup.singleton,
            logger: Logger(label: "shards") { _ in SwiftLogNoOpLogHandler() })
        let client = try SpineClient(
            local: [("a:1", server.makeLocalClient(settings: RPCClientSettings()))],
            keyspace: "people", settings: .init())
        for (start, first) in [(SpineFeedStart.now, 1), (.beginning, 2), (.after([7]), 8)]
            as [(SpineFeedStart, UInt8)]
        {
            var found: [[[UInt8]]] = []
            for try await batch in client.changesAcrossShards(from: start) {
                found.append(batch.changes.map(\.key) + [batch.position])
                if found.count == 2 { break }
            }
            #expect(found == [[[first], [first]], [[first + 1], [first + 1]]])
        }
        await client.close()
        await server.stop(within: .seconds(1))
    }
}
