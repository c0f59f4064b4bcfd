import AsyncHTTPClient
import NIOCore
import NIOHTTP1
import OutgoingHTTP
import Synchronization
import Tracing
import TransportSecurity

/// Builds, authenticates, sends and retries the FHIR requests of the library and of the commands. Its callers decide
/// what a response means.
package final class Transport: Sendable {
    package typealias Failure = Attempts.Failure

    package enum Tokens: Sendable {
        case cached(TokenCache)
        /// Called before each attempt, on the thread that runs the request.
        case read(@Sendable () throws -> String)
    }

    /// A page has at most 16 MiB of matches and 32 MiB of included resources.
    package static let responseBytesMax = 128 << 20

    package let bases: [BaseURL]
    private let security: ClientSecurity?
    private let tokens: Tokens?
    private let limit: RetryLimit
    private let http: Mutex<OutgoingClient>
    /// The index of the endpoint at which the next request begins.
    private let preferred = Atomic<Int>(0)
    private let isClosed = Atomic(false)

    package init(bases: [BaseURL], security: ClientSecurity?, tokens: Tokens?, limit: RetryLimit) {
        (self.bases, self.security, self.tokens, self.limit) = (bases, security, tokens, limit)
        http = Mutex(
            .toCluster(security: security, connectTimeout: limit.connectTimeout(of: bases.count)))
    }

    /// The same settings for other URLs.
    package func with(bases: [BaseURL]) -> Transport {
        Transport(bases: bases, security: security, tokens: tokens, limit: limit)
    }

    func close() async {
        isClosed.store(true, ordering: .relaxed)
        http.withLock(\.self).shutDown()
        if case .cached(let cache) = tokens { await cache.close() }
    }

    /// Tries the endpoints in turn, and all of them again while a failure may pass, until the limit.
    ///
    /// - Parameter streams: with them, the request blocks the thread that runs it.
    /// - Parameter interpret: throws if the response is a failed attempt.
    /// - Throws: the failure to report. Its `mayBeApplied` covers all attempts.
    package func send<Value>(
        _ first: Request, streams: Streams? = nil, interpret: (Reply) throws(Failure) -> Value
    ) async throws(Failure) -> Value {
        var request: Request = first
        let body: ByteBuffer? = request.body.map { ByteBuffer(bytes: $0.bytes) }
        var window = RetryLimit.Window(limit, for: request.repetition)
        var attempts = Attempts(
            request.repetition, from: preferred.load(ordering: .relaxed), of: bases.count,
            backoff: limit.backoff)
        var cancelled: FHIRError?
        while let time = window.timeForAttempt(sharedBy: attempts.sharers) {
            let index: Int = attempts.endpoint
            let step: Attempts.Step
            do throws(Failure) {
                var reply = try await attempt(request, body, streams, at: bases[index], for: time)
                reply.followsLostResponse = attempts.isInDoubt
                let value: Value = try interpret(reply)
                preferred.store(index, ordering: .relaxed)
                return value
            } catch var failure {
                guard failure.callersError == nil else { throw failure }
                failure.error.endpoint = bases[index].url
                if failure.kind != .final { leave(index) }
                if let target = streams?.target(), target != request.target {
                    request.target = target
                    window = RetryLimit.Window(limit, for: request.repetition)
                    attempts.progressed()
                }
                step = attempts.failed(failure)
            }
            window.failed()
            if case .sendAtOnce = step { continue }
            guard case .pause(let wanted) = step,
                let pause = window.pause(wanted, after: attempts.last)
            else { break }
            do { try await Task.sleep(for: pause) } catch {
                cancelled = FHIRError(.cancelled, "the task was cancelled")
                break
            }
        }
        throw Failure(
            error: cancelled ?? attempts.last, kind: .final, mayBeApplied: attempts.isInDoubt)
    }

    private func leave(_ index: Int) {
        _ = preferred.compareExchange(
            expected: index, desired: (index + 1) % bases.count, ordering: .relaxed)
        guard limit.outage != nil else { return }
        // A command opens new connections, so that a load balancer can choose another server.
        let connectTimeout: Duration = limit.connectTimeout(of: bases.count)
        http.withLock { $0 = .toCluster(security: security, connectTimeout: connectTimeout) }
    }

    /// One endpoint, and once more with a new token if it refuses the old one.
    private func attempt(
        _ request: Request, _ body: ByteBuffer?, _ streams: Streams?, at base: BaseURL,
        for time: Duration
    ) async throws(Failure) -> Reply {
        let deadline = ContinuousClock.now + time
        func exchange(with token: String?) async throws(Failure) -> Reply {
            var sent = HTTPClientRequest(url: request.url(at: base))
            sent.method = request.method
            sent.headers = request.headers(token: token, hasBody: streams?.hasBody ?? (body != nil))
            InstrumentationSystem.instrument.inject(
                ServiceContext.current ?? .topLevel, into: &sent.headers, using: HeaderInjector())
            sent.body = body.map { .bytes($0) }
            var reply: Reply
            if let streams {
                reply = try streams.exchange(sent, with: base, on: http.withLock(\.self), limit)
            } else {
                reply = try await receiveWhole(sent, until: deadline)
            }
            reply.token = token
            return reply
        }
        let token: TokenCache.Token? = try await token(replacing: nil)
        let reply: Reply = try await exchange(with: token?.text)
        guard reply.status == 401, let token else { return reply }
        let renewed: String? = try await self.token(replacing: token)?.text
        return renewed == token.text ? reply : try await exchange(with: renewed)
    }

    private func receiveWhole(_ sent: HTTPClientRequest, until deadline: ContinuousClock.Instant)
        async throws(Failure) -> Reply
    {
        guard deadline > .now else {
            throw Failure(
                error: FHIRError(.unavailable, "getting a token took too long"), kind: .transient)
        }
        do {
            let whole = try await http.withLock(\.self).exchangeDirectly(
                sent, timeout: deadline - .now, responseBytesMax: Self.responseBytesMax)
            return Reply(status: whole.status, headers: whole.headers, body: whole.body)
        } catch {
            var failure = Failure(error)
            if let cancellation { (failure.error, failure.kind) = (cancellation, .final) }
            throw failure
        }
    }

    private func token(replacing refused: TokenCache.Token?) async throws(Failure)
        -> TokenCache.Token?
    {
        if let cancellation { throw Failure(error: cancellation, kind: .final) }
        switch tokens {
        case nil: return nil
        case .read(let read):
            do { return TokenCache.Token(text: try read(), generation: 0) } catch {
                throw Failure(ofCaller: error)
            }
        case .cached(let cache):
            do { return try await cache.token(replacing: refused) } catch {
                let failure: FHIRError = cancellation ?? error
                throw Failure(error: failure, kind: failure.code == .unavailable ? .broken : .final)
            }
        }
    }

    private var cancellation: FHIRError? {
        if isClosed.load(ordering: .relaxed) {
            return FHIRError(.cancelled, "the client is closed")
        }
        return Task.isCancelled ? FHIRError(.cancelled, "the task was cancelled") : nil
    }
}

private struct HeaderInjector: Injector {
    func inject(_ value: String, forKey key: String, into headers: inout HTTPHeaders) {
        headers.replaceOrAdd(name: key, value: value)
    }
}
