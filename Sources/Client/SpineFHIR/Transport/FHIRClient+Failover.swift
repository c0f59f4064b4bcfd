import JSON
import SpineClient
import Primitives
import AsyncHTTPClient
import NIOCore
import NIOHTTP1
import OutgoingHTTP
import Synchronization
import Tracing

extension FHIRClient {
    private typealias AttemptFailure = Attempts.Failure

    /// Tries the endpoints in turn, and all of them again while a failure may pass, until the timeout.
    ///
    /// - Throws: `outcomeUnknown` with the last response's status, if an attempt may have been applied and the later
    ///   ones did not settle that.
    func send(_ request: Request) async throws(FHIRError) -> Response {
        let deadline = ContinuousClock.now + timeout
        let body = request.body.map { ByteBuffer(bytes: $0.bytes) }
        // A write that starts just before the deadline would only turn a clear failure into an unknown outcome.
        let reserve = request.repetition == .read ? Duration.zero : timeout / 10
        var attempts = Attempts(
            request.repetition, from: preferred.load(ordering: .relaxed), of: bases.count,
            backoff: SpineClient.backoff)
        var cancelled: FHIRError?
        while case let left = deadline - .now, left > reserve {
            // A request that can be repeated leaves the other endpoints their share of the time.
            let patience = request.repetition == .never ? left : left / attempts.endpointsLeft
            let step: Attempts.Step
            do {
                var response = try await attempt(
                    request, body, at: attempts.endpoint, until: .now + patience)
                response.followsLostResponse = attempts.isInDoubt
                return response
            } catch { step = attempts.failed(error) }
            if case .sendAtOnce = step { continue }
            guard case .pause(let wait) = step, deadline - .now > wait + reserve else { break }
            do { try await Task.sleep(for: wait) } catch {
                cancelled = FHIRError(.cancelled, "the task was cancelled")
                break
            }
        }
        let last: FHIRError = cancelled ?? attempts.last
        throw attempts.isInDoubt && !request.isSettled(by: last) ? last.leavingOutcomeUnknown : last
    }

    /// - Parameter target: relative to the base, and percent-encoded.
    package func json(at target: String) async throws(FHIRError) -> JSONValue {
        try await send(.get(target)).body.value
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
            var failure = AttemptFailure(error)
            if let cancellation { (failure.error, failure.kind) = (cancellation, .final) }
            throw failure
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
            throw AttemptFailure(
                status: status, headers: received.headers, body: json, isFacade: request.isFacade)
        }
    }
}

private struct HeaderInjector: Injector {
    func inject(_ value: String, forKey key: String, into headers: inout HTTPHeaders) {
        headers.replaceOrAdd(name: key, value: value)
    }
}
