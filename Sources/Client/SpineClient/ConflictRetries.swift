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
        let longest = min(200.0, Double(1 << min(conflicts, 8)))
        try await Task.sleep(for: .milliseconds(Double.random(in: 0...longest)))
        guard ContinuousClock.now < deadline else {
            throw SpineError(
                code: .unavailable,
                message:
                    "the transaction conflicted with other writers \(conflicts) times; nothing was "
                    + "written. Retry later")
        }
    }
}
