import Glibc

/// A step of work that requests go before. Where it had to wait for a processor or the disk, they wait, too: so its
/// thread rests after it, for a multiple of what it waited (docs/formats/group-snapshot.md, "Pace").
package struct PatientStep {
    /// A disk makes a thread wait also where nobody else wants it.
    private static let diskFactor: UInt64 = 2
    /// A processor does not.
    private static let processorFactor: UInt64 = 16
    /// Nanoseconds. A thread that rests keeps whoever asks it for something else waiting, and a stop of the node.
    private static let restMax: UInt64 = 100_000_000

    private let begunAt = monotonicNanoseconds()
    private let workedBefore = threadNanoseconds()
    private let queuedBefore = queuedNanoseconds()

    package init() {}

    /// Nanoseconds. To be asked at the end of the step, on its thread.
    package var restDue: UInt64 {
        var queued: UInt64 = 0
        if let queuedBefore, let now = queuedNanoseconds() { queued = now - min(queuedBefore, now) }
        let worked = threadNanoseconds() - workedBefore
        return Self.rest(after: monotonicNanoseconds() - begunAt, worked: worked, queued: queued)
    }

    /// Sleeps for `restDue`, and returns it.
    @discardableResult
    package func rest() -> UInt64 {
        let rest = restDue
        usleep(UInt32(rest / 1_000))
        return rest
    }

    /// - Parameters: nanoseconds: all of the step's, those in which its thread had a processor, and those in which it
    ///   waited for one.
    package static func rest(after took: UInt64, worked: UInt64, queued: UInt64) -> UInt64 {
        let blocked = took - min(worked + queued, took)
        return min(blocked * diskFactor + queued * processorFactor, restMax)
    }
}
