import NIOHTTP1
import OutgoingHTTP
import Primitives

/// The attempts of one request: which endpoint is next, whether a write may have been applied, and how long to pause.
package struct Attempts {
    /// What may follow an attempt whose outcome is unknown.
    package enum Repetition: Sendable {
        /// It changes nothing.
        case read
        case never
        /// A version check or a condition keeps a second attempt from being applied too.
        case guarded
        /// The facade returns the first response again for the same `X-Request-ID`.
        case identified
    }

    package struct Failure: Error {
        package enum Kind {
            /// Every endpoint would respond in the same way.
            case final
            /// Another endpoint may serve it, but waiting will not help this one.
            case broken
            /// Such as an election or overload.
            case transient
        }

        package var error: FHIRError
        package var kind: Kind
        package var mayBeApplied: Bool = false
        package var retryAfter: Duration = .zero
        /// The caller's own code has thrown this, which ends the request at once.
        package var callersError: (any Error)?
    }

    package enum Step {
        case sendAtOnce
        /// Every endpoint has failed. The caller may give up instead.
        case pause(Duration)
        case giveUp
    }

    private let repetition: Repetition
    private let endpoints: Int
    private let backoff: Backoff
    private var round: [Failure] = []
    private var rounds: Int = 0
    /// The index of the next attempt's endpoint.
    package private(set) var endpoint: Int
    /// An attempt to write may have been applied.
    package private(set) var isInDoubt: Bool = false
    /// The failure to report.
    private(set) var last = FHIRError(.unavailable, "no endpoint responded in time")

    package init(_ repetition: Repetition, from first: Int, of endpoints: Int, backoff: Backoff) {
        (self.repetition, self.endpoints, self.backoff) = (repetition, endpoints, backoff)
        endpoint = first
    }

    /// A request that can be repeated leaves this round's other endpoints their share of its time.
    var sharers: Int { repetition == .never ? 1 : endpoints - round.count }

    package mutating func failed(_ failure: Failure) -> Step {
        last = failure.error
        if failure.mayBeApplied, repetition != .read { isInDoubt = true }
        if failure.kind == .final || isInDoubt && repetition == .never { return .giveUp }
        round.append(failure)
        endpoint = (endpoint + 1) % endpoints
        guard round.count == endpoints else { return .sendAtOnce }
        defer { round = [] }
        rounds += 1
        // Report why a member refused, rather than that another is down.
        last = round.last { $0.error.status != nil }?.error ?? last
        // Only a member that comes back can settle a doubt.
        let awaitsRestart: Bool = isInDoubt && !round.contains(where: \.mayBeApplied)
        guard awaitsRestart || round.contains(where: { $0.kind == .transient }) else {
            return .giveUp
        }
        let pause: Duration = backoff.pause(afterFailures: rounds) * .random(in: 0.5...1)
        return .pause(round.map(\.retryAfter).reduce(pause, max))
    }

    /// A download has made progress, so the endpoints that failed before it may serve again.
    mutating func progressed() { (round, rounds) = ([], 0) }
}

extension Attempts.Failure {
    package init(ofCaller error: any Error) {
        self.init(error: .invalid("\(error)"), kind: .final, callersError: error)
    }

    /// No response arrived.
    init(_ failure: OutgoingClient.DirectFailure) {
        self.init(
            error: FHIRError(.unavailable, failure.cause),
            kind: failure.mayBeSent ? .transient : .broken, mayBeApplied: failure.mayBeSent)
    }

    /// A facade sends 503 for 504 (docs/fhir.md, "Writes").
    static func mayBeApplied(despite status: Int, isFacade: Bool) -> Bool {
        status == 503 ? isFacade : status >= 500 && status != 501 && status != 507
    }

    package init(status: Int, headers: HTTPHeaders, body: FHIRJSON = .null, isFacade: Bool) {
        let error = FHIRError(status: status, response: body)
        self.init(
            error: error,
            kind: error.code == .unavailable ? .transient : status == 500 ? .broken : .final,
            mayBeApplied: Self.mayBeApplied(despite: status, isFacade: isFacade),
            retryAfter: (status == 429 ? RetryAfter.wait(in: headers) : nil) ?? .zero)
    }
}
