import NIOCore
import NIOPosix
import RPC
import Testing

/// A client that stops or trickles is disconnected. A test that fails runs into its time limit.
@Suite(.timeLimit(.minutes(2))) struct StalledClientTests {
    private static let idleTimeout: Duration = .milliseconds(50)

    /// `/endless` writes until that fails. Any other path gets a few bytes.
    private struct Service: HTTPService {
        let end = AsyncStream.makeStream(of: Void.self)

        var options: HTTPServiceOptions {
            var options = HTTPServiceOptions(idleTimeout: idleTimeout)
            options.isOnlyService = true
            return options
        }

        func response(to refusal: HTTPRefusal) -> ServerResponse? { nil }

        func serve(_ exchange: ServerExchange) {
            guard exchange.request.target == "/endless" else {
                return exchange.send(
                    status: 200, headers: MessageHeaders(), body: ByteBuffer(string: "short"))
            }
            let piece = ByteBuffer(repeating: 0, count: 64 << 10)
            Task {
                await exchange.send(
                    ServerResponse(
                        status: 200,
                        body: .written(length: nil) { while true { try await $0.write(piece) } }))
                end.continuation.finish()
            }
        }
    }

    /// A GET on HTTP/2, with this window for its stream and the largest for the connection.
    private static func get(_ path: String, window: UInt32) -> [UInt8] {
        let block: [UInt8] = [0x82, 0x86, 0x01, 1, 0x68, 0x04, UInt8(path.utf8.count)] + path.utf8
        var bytes = ByteBuffer(string: "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        bytes.writeBytes([0, 0, 6, 4, 0, 0, 0, 0, 0, 0, 4])
        bytes.writeInteger(window)
        bytes.writeBytes([0, 0, 4, 8, 0, 0, 0, 0, 0, 0x7F, 0, 0, 0])
        bytes.writeBytes([0, 0, UInt8(block.count), 1, 5, 0, 0, 0, 1] + block)
        return Array(buffer: bytes)
    }

    /// Sends `start`, and then a byte now and again until the server closes the connection.
    private func trickle(after start: String, to test: TestServer) async throws {
        let raw = try await RawTCPClient.connect(to: test)
        await raw.send(Array(start.utf8))
        while raw.channel.isActive {
            await raw.send([UInt8(ascii: "a")])
            try await Task.sleep(for: .milliseconds(5))
        }
    }

    @Test(arguments: [
        Array("GET /endless HTTP/1.1\r\nhost: x\r\n\r\n".utf8), get("/endless", window: 1 << 30),
    ])
    func aClientThatDoesNotReadItsSocketLosesTheResponse(request: [UInt8]) async throws {
        let service = Service()
        try await TestServer.with([:], service: service) { test in
            let client = try await ClientBootstrap(group: test.group)
                .channelOption(.autoRead, value: false)
                .connect(host: test.host, port: test.port).get()
            try await client.writeAndFlush(ByteBuffer(bytes: request))
            for await _ in service.end.stream {}
            client.close(promise: nil)
        }
    }

    @Test(arguments: ["/endless", "/short"])
    func aStreamWithoutAWindowIsResetAndItsConnectionEnds(path: String) async throws {
        let received: String = try await TestServer.with([:], service: Service()) { test in
            let raw = try await RawTCPClient.connect(to: test)
            await raw.send(Self.get(path, window: 0))
            return await raw.untilClosed
        }
        #expect(Array(received.utf8).firstRange(of: [0, 0, 4, 3, 0, 0, 0, 0, 1]) != nil)
    }

    @Test func aConnectionWithoutARequestLastsTwoIdleTimeouts() async throws {
        try await TestServer.with([:], service: Service()) { test in
            let raw = try await RawTCPClient.connect(to: test)
            let start: ContinuousClock.Instant = .now
            await raw.send(Array("GET / HTTP/1.1\r\nhost: x\r\n\r\n".utf8))
            #expect(await raw.untilClosed.contains("short"))
            let lasted: Duration = ContinuousClock.now - start
            #expect(lasted >= Self.idleTimeout + Self.idleTimeout)
        }
    }

    @Test(arguments: [
        "GET / HTTP/1.1\r\nhost: x\r\n\r\nGET / HTTP/1.1\r\nx-slow: ",
        "POST / HTTP/1.1\r\nhost: x\r\ncontent-length: 900000\r\n\r\n",
    ])
    func aTrickleOfAHeadOrOfAnUnwantedBodyKeepsNoConnection(start: String) async throws {
        try await TestServer.with([:], service: Service()) {
            try await trickle(after: start, to: $0)
        }
    }

    @Test func theClientPortLimitsTheTimeOfARequest() async throws {
        var settings = RPCServerSettings()
        settings.requestTimeout = .milliseconds(50)
        // The connection looks at its calls twice in this time.
        settings.keepaliveTimeout = .milliseconds(50)
        try await TestServer.with(settings: settings) { test in
            try await trickle(
                after: "POST / HTTP/1.1\r\nhost: x\r\ncontent-length: 900000\r\n\r\n", to: test)
            let raw = try await RawHTTP2Client.connect(to: test)
            raw.send(1, headers: RawHTTP2Client.headers(TestMethods.echo))
            #expect(await raw.answer(on: 1).status == "4")
            await raw.close()
        }
    }
}
