/// A member's latest consecutive runs that ended without a clean stop.
package struct CrashHistory: Hashable, Sendable {
    package static let crashesInLoop = 5
    /// A run of this length ends a loop, even if it then crashes.
    package static let stableSeconds = 80
    private static let probationSecondsMin = 10

    /// Oldest first. Each may be as little as half the true length.
    package private(set) var runSeconds: [Int] = []

    package init() {}

    package mutating func crashed(afterSeconds seconds: Int) {
        runSeconds =
            seconds >= Self.stableSeconds ? [] : (runSeconds + [seconds]).suffix(Self.crashesInLoop)
    }

    /// True until the present run has clearly outlasted the typical one of the loop.
    package func isLooping(uptimeSeconds: Int) -> Bool {
        guard runSeconds.count == Self.crashesInLoop else { return false }
        let probation = max(Self.probationSecondsMin, 3 * runSeconds.sorted()[runSeconds.count / 2])
        return uptimeSeconds < min(probation, Self.stableSeconds)
    }
}
