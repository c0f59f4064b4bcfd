import Primitives

/// Paces the runs of a transaction that conflicts with other writers.
struct ConflictRetries {
    private let deadline: ContinuousClock.Instant
    private var conflicts = 0

    init(timeout: Duration) { deadline = .now + timeout }

    /// Sleeps for a random time, so that competing transactions stop colliding.
    ///
    /// - Throws: `unavailable` once the timeout has passed, or `CancellationError`.
    mutating func backOff() async throws {
        conflicts += 1
        let backoff = Backoff(from: .milliseconds(2), to: .milliseconds(200))
        try await Task.sleep(for: backoff.pause(afterFailures: conflicts) * .random(in: 0...1.0))
        guard ContinuousClock.now < deadline else {
            throw SpineError(
                code: .unavailable,
                message:
                    "the transaction conflicted with other writers \(conflicts) times; nothing was "
                    + "written. Retry later")
        }
    }
}
