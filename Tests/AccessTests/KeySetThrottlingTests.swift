import Logging
import NIOCore
import NIOPosix
import RPC
import Synchronization
import Testing

@testable import BearerTokens

@Suite struct KeySetThrottlingTests {
    private final class Provider: Sendable {
        let requests = Mutex(0)
        let now = Mutex(ContinuousClock.now)
    }

    @Test func aProviderIsLeftAloneUntilItsRetryAfter() async throws {
        let provider = Provider()
        let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        let server = RPCServer(
            methods: [:],
            http1: { _, respond in
                provider.requests.withLock { $0 += 1 }
                respond(HTTP1Response(status: 429, headers: [("Retry-After", "60")]))
            }, group: MultiThreadedEventLoopGroup.singleton, logger: logger)
        let address = try await server.start(host: "127.0.0.1", port: 0)
        let loader = try KeySetLoader(
            .url("http://127.0.0.1:\(address.port ?? 0)/keys"), authorities: nil, logger: logger,
            clock: { provider.now.withLock { $0 } })
        var counts: [Int] = []
        for seconds in [0, 59, 1] {
            provider.now.withLock { $0 += .seconds(seconds) }
            _ = await loader.keys(isKeyMissing: true)
            counts.append(provider.requests.withLock { $0 })
        }
        #expect(counts == [1, 1, 2])
        await server.stop(within: .zero)
    }
}
