import Primitives

/// How long an outgoing request is repeated.
package struct RetryPolicy: Sendable {
    package enum Failure: Sendable {
        /// The service is throttling or failing, or has stopped responding.
        case outage
        /// Probably a wrong setting, such as an endpoint that has never responded.
        case suspectedMistake
    }

    /// For work that a failure would discard, such as a restore or a recovery point.
    package static let patient = RetryPolicy(outageMax: .seconds(300))
    /// For a caller that retries by itself, and must raise an alarm meanwhile.
    package static let brief = RetryPolicy(outageMax: .seconds(10))
    /// For a request whose client is waiting.
    package static let immediate = RetryPolicy(outageMax: .zero)

    /// For a small request within another one: three attempts in 0.3 seconds.
    package static let quick = RetryPolicy(outageMax: .zero, attemptsMin: 3)

    /// By default every failure gets these, with pauses of up to 3.1 seconds in total.
    package static let attemptsMin = 6
    private static let backoff = Backoff(from: .milliseconds(100), to: .seconds(5))
    /// Every policy has time for a `Retry-After` of this length.
    private static let requestedWaitMin: Duration = .seconds(2)

    /// Of one request.
    package var outageMax: Duration
    var attemptsMin: Int = Self.attemptsMin
    package var report: (@Sendable (String) -> Void)?

    /// - Parameter report: receives a line from time to time while an outage lasts.
    package func reporting(to report: @escaping @Sendable (String) -> Void) -> RetryPolicy {
        RetryPolicy(outageMax: outageMax, attemptsMin: attemptsMin, report: report)
    }

    /// - Returns: the longest pause before the next attempt; nil to give up.
    func pause(after failure: Failure, attempts: Int, elapsed: Duration) -> Duration? {
        guard attempts < attemptsMin || failure == .outage && elapsed < outageMax else {
            return nil
        }
        return Self.backoff.pause(afterFailures: attempts)
    }

    /// Whether there is time for the wait that a service asks for.
    func allows(wait: Duration, elapsed: Duration) -> Bool {
        max(wait, elapsed) <= max(outageMax, Self.requestedWaitMin)
    }

    /// The failed attempts of one request.
    package struct Attempts {
        private let policy: RetryPolicy
        private let start = ContinuousClock.now
        package private(set) var count = 0

        package init(_ policy: RetryPolicy) { self.policy = policy }

        /// - Parameter requested: the service's `Retry-After`. The request is given up rather than repeated earlier.
        /// - Returns: false, at once, if the request must be given up.
        package mutating func pause(after failure: Failure, atLeast requested: Duration? = nil)
            async throws -> Bool
        {
            count += 1
            let (elapsed, wait) = (ContinuousClock.now - start, requested ?? .zero)
            guard let pause = policy.pause(after: failure, attempts: count, elapsed: elapsed),
                wait == .zero || policy.allows(wait: wait, elapsed: elapsed)
            else { return false }
            try await Task.sleep(for: max(wait, pause * Double.random(in: 0.5...1)))
            return true
        }
    }
}
