import NIOCore
import NIOHPACK
import RPC
import ResourceLimits
import Testing

/// How a server uses the memory budget and the connection limiter.
@Suite(.timeLimit(.minutes(2))) struct ServerMemoryTests {
    private static let large = "/t.T/Large"
    private static let methods = TestMethods.all.merging([
        large: .unary { _, _, reply in reply.succeed(ByteBuffer(repeating: 1, count: 900_000)) }
    ]) { first, _ in first }
    /// A whole message of 64 KiB.
    private static let message = [0, 0, 1, 0, 0] + [UInt8](repeating: 1, count: 65_536)

    private func settings(budget: Int) -> RPCServerSettings {
        var settings = RPCServerSettings()
        settings.memory = MemoryBudget(limitBytes: budget)
        return settings
    }

    private func waitUntil(_ condition: () -> Bool) async throws {
        while !condition() { try await Task.sleep(for: .milliseconds(5)) }
    }

    private func bytes(_ use: MemoryBudget.Use, _ test: TestServer) -> Int {
        test.server.settings.memory.statistics.bytes[use] ?? 0
    }

    @Test func aMessageThatDoesNotFitIsNotEncoded() async throws {
        let method = RPCMethod.serverStreaming { _, _, writer in
            writer.write(about: 900_000) {
                Issue.record("it was encoded")
                return ByteBuffer()
            }
        }
        try await TestServer.with([Self.large: method], settings: settings(budget: 512 << 10)) {
            test in
            let error = await #expect(throws: RPCClientError.self) {
                try await test.withClient { try await $0.unary(Self.large, ByteBuffer()) }
            }
            #expect(error?.status.isDroppedResponse == true)
        }
    }

    @Test func aMemberIsChargedForTheResponsesThatItReceives() async throws {
        let budget = MemoryBudget(limitBytes: 4 << 20)
        var own = RPCClientSettings()
        own.memory = budget
        try await TestServer.with(Self.methods) { test in
            try await test.withClient(settings: own) { client in
                var unread = client.serverStreaming(Self.large, ByteBuffer()).makeAsyncIterator()
                try await waitUntil { budget.statistics.bytes[.sending] ?? 0 > 800_000 }
                #expect(try await unread.next()?.readableBytes == 900_000)
                #expect(try await client.unary(Self.large, ByteBuffer()).readableBytes == 900_000)
                #expect(budget.statistics.bytes.isEmpty)

                let others = MemoryReservation(.processing, in: budget)
                others.forceResize(to: 4 << 20)
                let error = await #expect(throws: RPCClientError.self) {
                    try await client.unary(Self.large, ByteBuffer())
                }
                #expect(error?.status.isDroppedResponse == true && error?.wasSent == true)
                let small = ByteBuffer(repeating: 2, count: 100_000)
                #expect(try await client.unary(TestMethods.echo, small) == small)
                others.forceResize(to: 0)
            }
        }
    }

    @Test func wholeMessagesWithoutEndStreamCountTowardsTheConnectionLimit() async throws {
        var settings = RPCServerSettings()
        settings.partialRequestBytesMax = 100_000
        try await TestServer.with(settings: settings) { test in
            let raw = try await RawHTTP2Client.connect(to: test)
            raw.send(1, headers: RawHTTP2Client.headers(TestMethods.echo))
            raw.send(1, data: Self.message)
            try await waitUntil { bytes(.receiving, test) >= 65_536 }
            raw.send(3, headers: RawHTTP2Client.headers(TestMethods.echo))
            raw.send(3, data: Self.message)
            #expect(await raw.answer(on: 3).status == "8")
            await raw.close()
            try await waitUntil { test.server.settings.memory.statistics.bytes.isEmpty }
        }
    }

    @Test func aClientWithUnfinishedRequestsLosesThemToOthers() async throws {
        try await TestServer.with(settings: settings(budget: 512 << 10)) { test in
            let raw = try await RawHTTP2Client.connect(to: test)
            for streamID in stride(from: 1, through: 15, by: 2) {
                raw.send(streamID, headers: RawHTTP2Client.headers(TestMethods.echo))
                raw.send(streamID, data: Self.message)
            }
            try await waitUntil { bytes(.receiving, test) == 512 << 10 }
            let request = ByteBuffer(repeating: 2, count: 100_000)
            let response = try await test.withClient {
                try await $0.unary(TestMethods.echo, request)
            }
            #expect(response == request)
            let answer = await raw.answer(on: 1)
            #expect(answer.status == "8")
            #expect(answer.blocks.last?.first(name: "grpc-message")?.contains("exhausted") == true)
            await raw.close()
        }
    }

    @Test func aClientThatDoesNotReadLosesItsConnectionToOthers() async throws {
        try await TestServer.with(Self.methods, settings: settings(budget: 1 << 20)) { test in
            let raw = try await RawHTTP2Client.connect(to: test)
            raw.send(1, headers: RawHTTP2Client.headers(Self.large))
            raw.send(1, data: RawHTTP2Client.framed("x"), endStream: true)
            try await waitUntil { bytes(.sending, test) > 800_000 }
            raw.send(3, headers: RawHTTP2Client.headers(Self.large))
            raw.send(3, data: RawHTTP2Client.framed("x"), endStream: true)
            #expect(await raw.answer(on: 3).status == "14")
            let request = ByteBuffer(repeating: 2, count: 300_000)
            let response = try await test.withClient {
                try await $0.unary(TestMethods.echo, request)
            }
            #expect(response == request)
            try await raw.channel.closeFuture.get()
        }
    }

    @Test func anUnfinishedHTTP1BodyIsEvictedWith429() async throws {
        try await TestServer.with(settings: settings(budget: 512 << 10)) { test in
            let raw = try await RawTCPClient.connect(to: test)
            await raw.send(Array("POST / HTTP/1.1\r\ncontent-length: 900000\r\n\r\n".utf8))
            await raw.send([UInt8](repeating: 1, count: 512 << 10))
            try await waitUntil { bytes(.receiving, test) == 512 << 10 }
            let request = ByteBuffer(repeating: 2, count: 100_000)
            _ = try await test.withClient { try await $0.unary(TestMethods.echo, request) }
            #expect(await raw.untilClosed.hasPrefix("HTTP/1.1 429 "))
        }
    }

    @Test func anHTTP1ResponseAboveTheBudgetIs503() async throws {
        let http1: HTTP1Handler = { _, respond in
            respond(HTTP1Response(status: 200, body: ByteBuffer(repeating: 65, count: 600_000)))
        }
        try await TestServer.with(settings: settings(budget: 512 << 10), http1: http1) { test in
            let raw = try await RawTCPClient.connect(to: test)
            await raw.send(Array("GET / HTTP/1.1\r\nconnection: close\r\n\r\n".utf8))
            #expect(await raw.untilClosed.hasPrefix("HTTP/1.1 503 "))
        }
    }

    @Test(arguments: ["", "GET / HTTP/1.1\r\nhost", "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"])
    func anUnfinishedHandshakeTimesOut(sent: String) async throws {
        var settings = RPCServerSettings()
        settings.protocolDetectionTimeout = .milliseconds(200)
        settings.keepaliveInterval = .seconds(3600)
        try await TestServer.with(settings: settings) { test in
            let raw = try await RawTCPClient.connect(to: test)
            await raw.send(Array(sent.utf8))
            #expect(await !raw.untilClosed.hasPrefix("HTTP/1.1 404"))
        }
    }
}
