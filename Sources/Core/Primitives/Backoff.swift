/// Exponential back-off. The caller sleeps, and adds jitter where many callers could retry together.
package struct Backoff: Sendable {
    private let first: Duration
    private let longest: Duration

    package init(from first: Duration, to longest: Duration) {
        (self.first, self.longest) = (first, longest)
    }

    /// The first pause after one failure, and twice as much after each further one. Zero before any failure.
    package func pause(afterFailures count: Int) -> Duration {
        count < 1 ? .zero : min(longest, first * (1 << min(count - 1, 32)))
    }
}
