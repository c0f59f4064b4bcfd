import Gzip
import HTTPTypes
import Hummingbird
import NIOCore
import NIOEmbedded
import ResourceLimits
import Synchronization
import Testing

@testable import FHIRDatabase
@testable import FHIRServer

@Suite struct StreamTests {
    private struct Broken: Error {}

    /// Records a body, and the reserved bytes at each write.
    private final class Client: ResponseBodyWriter, Sendable {
        struct State {
            var body = ByteBuffer()
            var reserved: [Int] = []
            var isFinished = false
        }

        let memory = MemoryBudget()
        private let recorded = Mutex(State())
        var state: State { recorded.withLock { $0 } }

        func write(_ buffer: ByteBuffer) async throws {
            let reserved = memory.statistics.bytes[.sending] ?? 0
            recorded.withLock {
                $0.body.writeImmutableBuffer(buffer)
                $0.reserved.append(reserved)
            }
        }

        func finish(_ trailingHeaders: HTTPFields?) async throws {
            recorded.withLock { $0.isFinished = true }
        }
    }

    private static let chunks: [[UInt8]] = [
        Array(repeating: 1, count: 128 << 10), [], [], Array(repeating: 2, count: 32 << 10),
    ]

    private func send(
        to client: Client, on channel: any Channel = NIOAsyncTestingChannel(),
        isGzip: Bool = false, fails: Bool = false
    ) async throws {
        let rest = Mutex(Self.chunks[...])
        let stream = FHIRStream(contentType: "application/fhir+ndjson") {
            let chunk = rest.withLock { $0.popFirst() }
            if chunk == nil, fails { throw Broken() }
            return chunk
        }
        try await stream.body(
            isGzip: isGzip, memory: client.memory, client: SocketConnection(channel: channel)
        ).write(client)
    }

    @Test func aChunkIsReservedUntilItIsWritten() async throws {
        let client = Client()
        try await send(to: client)
        #expect(client.state.body == ByteBuffer(bytes: Self.chunks.joined()))
        #expect(client.state.reserved == [128 << 10, 128 << 10, 32 << 10])
        #expect(client.state.isFinished)
        #expect(client.memory.statistics.bytes.isEmpty)
    }

    @Test func aCompressedStreamInflatesToItsChunks() async throws {
        let client = Client()
        try await send(to: client, isGzip: true)
        let inflated = try Gzip.decompress(client.state.body) { _ in true }
        #expect(inflated == ByteBuffer(bytes: Self.chunks.joined()))
    }

    @Test(.timeLimit(.minutes(1))) func anErrorClosesTheConnectionWithoutEndingTheBody()
        async throws
    {
        let (client, channel) = (Client(), NIOAsyncTestingChannel())
        try await channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).get()
        await #expect(throws: Broken.self) { try await send(to: client, on: channel, fails: true) }
        await channel.testingEventLoop.run()
        #expect(!channel.isActive)
        #expect(!client.state.isFinished)
    }
}
