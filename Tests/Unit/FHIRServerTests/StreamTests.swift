import Gzip
import NIOCore
import RPC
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
    }

    private static let chunks: [[UInt8]] = [
        Array(repeating: 1, count: 128 << 10), [], [], Array(repeating: 2, count: 32 << 10),
    ]

    private func send(to client: Client, isGzip: Bool = false, fails: Bool = false) async throws {
        let rest = Mutex(Self.chunks[...])
        let stream = FHIRStream(contentType: "application/fhir+ndjson") {
            let chunk = rest.withLock { $0.popFirst() }
            if chunk == nil, fails { throw Broken() }
            return chunk
        }
        try await stream.body(
            isGzip: isGzip, memory: client.memory, client: TestConnection()
        ).write(to: client)
    }

    @Test func aChunkIsReservedUntilItIsWritten() async throws {
        let client = Client()
        try await send(to: client)
        #expect(client.state.body == ByteBuffer(bytes: Self.chunks.joined()))
        #expect(client.state.reserved == [128 << 10, 128 << 10, 32 << 10])
        #expect(client.memory.statistics.bytes.isEmpty)
    }

    @Test func aCompressedStreamInflatesToItsChunks() async throws {
        let client = Client()
        try await send(to: client, isGzip: true)
        let inflated = try Gzip.decompress(client.state.body) { _ in true }
        #expect(inflated == ByteBuffer(bytes: Self.chunks.joined()))
    }

    /// `HTTPServiceTests` checks that such an error leaves the response incomplete.
    @Test func anErrorReachesTheTransport() async throws {
        await #expect(throws: Broken.self) { try await send(to: Client(), fails: true) }
    }
}
