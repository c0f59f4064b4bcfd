import SpineClient
import Primitives
import AsyncHTTPClient
import NIOCore
import NIOHTTP1
import OutgoingHTTP
import RPC
import Synchronization
import Tracing

extension FHIRClient {
    private struct AttemptFailure: Error {
        enum Kind {
            /// Every endpoint would respond in the same way.
            case final
            /// Another endpoint may serve it, but waiting will not help this one.
            case broken
            /// Such as an election or overload.
            case transient
        }

        var error: FHIRError
        var kind: Kind
        var mayBeApplied = false
        var retryAfter = Duration.zero
    }

    /// Tries the endpoints in turn, and all of them again while a failure may pass, until the timeout.
    ///
    /// - Throws: `outcomeUnknown` with the last response's status, if an attempt may have been applied and the later
    ///   ones did not settle that.
    func send(_ request: Request) async throws(FHIRError) -> Response {
        let deadline = ContinuousClock.now + timeout
        let body = request.body.map { ByteBuffer(bytes: $0.bytes) }
        // A write that starts just before the deadline would only turn a clear failure into an unknown outcome.
        let reserve = request.repetition == .read ? Duration.zero : timeout / 10
        var (isInDoubt, rounds): (Bool, Int) = (false, 0)
        var last = FHIRError(.unavailable, "no endpoint responded in time")
        while true {
            let first = preferred.load(ordering: .relaxed)
            let outcome = await Failover.run(over: bases.indices) {
                offset throws(AttemptFailure) -> Response in
                let (index, left) = ((first + offset) % bases.count, deadline - .now)
                guard left > reserve else { throw AttemptFailure(error: last, kind: .final) }
                // A request that can be repeated leaves the other endpoints their share of the time.
                let patience = request.repetition == .never ? left : left / (bases.count - offset)
                return try await attempt(request, body, at: index, until: .now + patience)
            } decide: { failure in
                last = failure.error
                if failure.mayBeApplied, request.repetition != .read { isInDoubt = true }
                let isUnsafe = isInDoubt && request.repetition == .never
                return failure.kind == .final || isUnsafe ? .giveUp : .nextMember
            }
            switch outcome {
            case .served(var response):
                response.followsLostResponse = isInDoubt
                return response
            case .failed: break
            case .unserved(let failures):
                rounds += 1
                let pause: Duration = SpineClient.backoff.pause(afterFailures: rounds)
                let wait = failures.map(\.retryAfter).reduce(pause * .random(in: 0.5...1), max)
                // Report why a member refused, rather than that another is down.
                last = (failures.last { $0.error.status != nil })?.error ?? last
                // Only a member that comes back can settle a doubt.
                let awaitsRestart = isInDoubt && !failures.contains(where: \.mayBeApplied)
                guard awaitsRestart || failures.contains(where: { $0.kind == .transient }),
                    deadline - .now > wait + reserve
                else { break }
                do {
                    try await Task.sleep(for: wait)
                    continue
                } catch {
                    last = FHIRError(.cancelled, "the task was cancelled")
                }
            }
            throw isInDoubt && !request.isSettled(by: last) ? last.leavingOutcomeUnknown : last
        }
    }

    /// One endpoint, and once more with a new token if it refuses the old one.
    private func attempt(
        _ request: Request, _ body: ByteBuffer?, at index: Int,
        until deadline: ContinuousClock.Instant
    ) async throws(AttemptFailure) -> Response {
        do throws(AttemptFailure) {
            let token = try await token(replacing: nil)
            var received = try await exchange(request, body, bases[index], token, deadline)
            if received.status == 401, let token {
                let renewed = try await self.token(replacing: token)
                if renewed?.text != token.text {
                    received = try await exchange(request, body, bases[index], renewed, deadline)
                }
            }
            let response = try Self.interpret(received, to: request)
            preferred.store(index, ordering: .relaxed)
            return response
        } catch var failure {
            failure.error.endpoint = bases[index].url
            if failure.kind != .final {
                _ = preferred.compareExchange(
                    expected: index, desired: (index + 1) % bases.count, ordering: .relaxed)
            }
            throw failure
        }
    }

    private func token(replacing refused: TokenCache.Token?) async throws(AttemptFailure)
        -> TokenCache.Token?
    {
        if let cancellation { throw AttemptFailure(error: cancellation, kind: .final) }
        do { return try await tokens?.token(replacing: refused) } catch {
            let failure = cancellation ?? error
            throw AttemptFailure(
                error: failure, kind: failure.code == .unavailable ? .broken : .final)
        }
    }

    private var cancellation: FHIRError? {
        if isClosed.load(ordering: .relaxed) {
            return FHIRError(.cancelled, "the client is closed")
        }
        return Task.isCancelled ? FHIRError(.cancelled, "the task was cancelled") : nil
    }

    private func exchange(
        _ request: Request, _ body: ByteBuffer?, _ base: BaseURL, _ token: TokenCache.Token?,
        _ deadline: ContinuousClock.Instant
    ) async throws(AttemptFailure) -> OutgoingClient.WholeResponse {
        guard deadline > .now else {
            throw AttemptFailure(
                error: FHIRError(.unavailable, "getting a token took too long"), kind: .transient)
        }
        var sent = HTTPClientRequest(url: request.url(at: base))
        (sent.method, sent.headers) = (request.method, request.headers)
        sent.headers.add(name: "Accept", value: "application/fhir+json")
        // A search must fail on an unknown parameter, rather than return more than was meant.
        sent.headers.add(name: "Prefer", value: "return=representation, handling=strict")
        if let text = token?.text {
            sent.headers.add(name: "Authorization", value: "Bearer \(text)")
        }
        if let body {
            sent.headers.add(name: "Content-Type", value: request.contentType)
            sent.body = .bytes(body)
        }
        InstrumentationSystem.instrument.inject(
            ServiceContext.current ?? .topLevel, into: &sent.headers, using: HeaderInjector())
        do {
            return try await http.exchangeDirectly(
                sent, timeout: deadline - .now, responseBytesMax: Self.responseBytesMax)
        } catch {
            let cancellation = cancellation
            throw AttemptFailure(
                error: cancellation ?? FHIRError(.unavailable, error.cause),
                kind: cancellation != nil ? .final : error.mayBeSent ? .transient : .broken,
                mayBeApplied: error.mayBeSent)
        }
    }

    private static func interpret(_ received: OutgoingClient.WholeResponse, to request: Request)
        throws(AttemptFailure) -> Response
    {
        let status = received.status
        let body = Result { () throws(FHIRError) -> FHIRJSON in
            guard let bytes = received.body else {
                throw .invalid("larger than \(responseBytesMax) bytes")
            }
            return status == 204 ? .null : try FHIRJSON(parsing: bytes)
        }
        switch (status, body) {
        case (200..<300, .success(let json)):
            return Response(status: status, headers: received.headers, body: json)
        case (200..<300, .failure(let error)):
            throw AttemptFailure(
                error: FHIRError(.invalidResponse, "the response is \(error.message)"),
                kind: .broken, mayBeApplied: true)
        default:
            // A proxy's error page is not JSON, and the status says enough.
            let json = if case .success(let json) = body { json } else { FHIRJSON.null }
            let error = FHIRError(status: status, response: json)
            let wait = status == 429 ? RetryAfter.wait(in: received.headers) : nil
            throw AttemptFailure(
                error: error,
                kind: error.code == .unavailable ? .transient : status == 500 ? .broken : .final,
                mayBeApplied: request.mayBeApplied(despite: status),
                retryAfter: wait ?? .zero)
        }
    }
}

private struct HeaderInjector: Injector {
    func inject(_ value: String, forKey key: String, into headers: inout HTTPHeaders) {
        headers.replaceOrAdd(name: key, value: value)
    }
}
