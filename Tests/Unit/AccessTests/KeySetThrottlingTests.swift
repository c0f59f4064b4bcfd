import Logging
import NIOHTTP1
import Synchronization
import Testing

@testable import BearerTokens
@testable import OutgoingHTTP

@Suite struct KeySetThrottlingTests {
    private final class Provider: Sendable {
        let requests = Mutex(0)
        let now = Mutex(ContinuousClock.now)
    }

    @Test func aProviderIsLeftAloneUntilItsRetryAfter() async throws {
        let provider = Provider()
        let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        let loader = try KeySetLoader(
            .url("https://id.example/keys"), authorities: nil, logger: logger,
            clock: { provider.now.withLock { $0 } },
            read: {
                provider.requests.withLock { $0 += 1 }
                throw KeySetSource.Refusal(
                    response: HTTPExchange.Response(status: 429, headers: ["Retry-After": "60"]))
            })
        var counts: [Int] = []
        for seconds in [0, 59, 1] {
            provider.now.withLock { $0 += .seconds(seconds) }
            _ = await loader.keys(isKeyMissing: true)
            counts.append(provider.requests.withLock { $0 })
        }
        #expect(counts == [1, 1, 2])
    }
}
