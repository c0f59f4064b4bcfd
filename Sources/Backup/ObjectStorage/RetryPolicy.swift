/// How long a request to S3 is repeated.
package struct RetryPolicy: Sendable {
    enum Failure: Sendable {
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

    /// Every failure gets these, with pauses of up to 3.1 seconds in total.
    static let attemptsMin = 6
    private static let pauseMax: Duration = .seconds(5)

    /// Of one request.
    var outageMax: Duration
    var report: (@Sendable (String) -> Void)?

    /// - Parameter report: receives a line from time to time while an outage lasts.
    package func reporting(to report: @escaping @Sendable (String) -> Void) -> RetryPolicy {
        RetryPolicy(outageMax: outageMax, report: report)
    }

    /// - Returns: the longest pause before the next attempt; nil to give up.
    func pause(after failure: Failure, attempts: Int, elapsed: Duration) -> Duration? {
        guard attempts < Self.attemptsMin || failure == .outage && elapsed < outageMax else {
            return nil
        }
        return min(.milliseconds(50 << min(attempts, 10)), Self.pauseMax)
    }
}
