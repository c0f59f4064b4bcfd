/// Whether reads that may be a little old begin at the first endpoint, which whoever made the client has named
/// as the nearest. All others begin at the endpoint that answered last.
///
/// A value: it is told the time.
package struct NearestEndpoint: Sendable {
    /// After a failure, until it is tried again.
    package static let pause: Duration = .seconds(10)

    private var passedOverUntil: ContinuousClock.Instant?

    package init() {}

    /// - Returns: false: it has failed, and this read is to begin elsewhere. After each pause one read tries it,
    ///   and the others stay away until that has been answered.
    package mutating func isToBeAsked(at now: ContinuousClock.Instant) -> Bool {
        guard let end = passedOverUntil else { return true }
        guard now >= end else { return false }
        passedOverUntil = now + Self.pause
        return true
    }

    package mutating func answered() { passedOverUntil = nil }

    package mutating func failed(at now: ContinuousClock.Instant) {
        passedOverUntil = now + Self.pause
    }
}
