import Primitives
import SpineClient

/// How long the transport keeps trying a request.
package struct RetryLimit: Sendable {
    let timeout: Duration
    let outage: Outage?

    /// - Parameter outage: nil for a call of the library, which ends within `timeout`. A command may transfer files of
    ///   any size, so its `timeout` bounds each silence of a server, and the time since the first failure.
    package init(timeout: Duration, outage: Outage? = nil) {
        (self.timeout, self.outage) = (timeout, outage)
    }

    var backoff: Backoff {
        outage == nil ? SpineClient.backoff : Backoff(from: .milliseconds(50), to: .seconds(2))
    }

    /// Shorter than an attempt's time, so that a write to a silent host is known not to have been sent.
    func connectTimeout(of endpoints: Int) -> Duration {
        min(.seconds(5), outage == nil ? timeout / (endpoints + 1) : timeout * 0.9)
    }

    /// The time that one request has left.
    struct Window {
        private let limit: RetryLimit
        /// A write that starts just before the deadline would only turn a clear failure into an unknown outcome.
        private let reserve: Duration
        private var start: ContinuousClock.Instant?

        init(_ limit: RetryLimit, for repetition: Attempts.Repetition) {
            self.limit = limit
            reserve = repetition == .read ? .zero : limit.timeout / 10
            start = limit.outage == nil ? .now : nil
        }

        private var left: Duration {
            (limit.outage?.retryTime(timeout: limit.timeout) ?? limit.timeout)
                - (start.map { .now - $0 } ?? .zero)
        }

        mutating func failed() { start = start ?? .now }

        /// Returns nil if it is too late for another attempt. A command always finishes its round of the endpoints.
        func timeForAttempt(sharedBy endpoints: Int) -> Duration? {
            guard limit.outage == nil else { return limit.timeout }
            let left: Duration = left
            return left > reserve ? left / endpoints : nil
        }

        /// Returns nil if it is too late for another round. A command tells its user why it waits.
        func pause(_ wanted: Duration, after error: FHIRError) -> Duration? {
            let left: Duration = left
            guard let outage = limit.outage else { return left > wanted + reserve ? wanted : nil }
            guard left > .zero else { return nil }
            let seconds = Int((left / Duration.seconds(1)).rounded(.up))
            outage.report("\(error.afterEndpoint); retrying for up to \(seconds) s")
            return min(wanted, left)
        }
    }
}
