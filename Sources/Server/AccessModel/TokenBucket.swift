/// A rate limiter. It starts full.
package struct TokenBucket: Sendable {
    /// Tokens that have been taken and not yet refilled.
    private var debt = 0.0
    private var updatedNanoseconds: UInt64 = 0

    package init() {}

    package mutating func take(perSecond rate: Double, burst: Double, nowNanoseconds now: UInt64)
        -> Bool
    {
        if now > updatedNanoseconds {
            debt = max(0, min(debt, burst) - Double(now - updatedNanoseconds) / 1e9 * rate)
            updatedNanoseconds = now
        }
        guard debt + 1 <= burst else { return false }
        debt += 1
        return true
    }

    package mutating func refund() { debt = max(0, debt - 1) }
}
