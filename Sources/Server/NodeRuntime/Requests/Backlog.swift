/// Requests without an answer yet, and whether one more could have its own in time.
///
/// Whoever comes waits for as long as it takes to answer those before: their number over the rate at which answers
/// are given (Little's law). Beyond `patience` a new request is better refused. It would be answered when its client
/// has given up, and under lasting overload so would all others: the node would work without a pause, for nobody.
///
/// What a node can do in a second shows only while many wait. So there is no limit until that has been so for two
/// periods, in which the backlog did not shrink by itself: none in a burst, and none while a leader is elected or a
/// disk stands still, since a period ends with an answer, nor while what waited for that is made up for.
///
/// Invariant: `limit` is nil or at least `harmless`.
struct Backlog: Sendable {
    /// So many may always wait: clients that each ask for one thing after another are seldom more, and each of them
    /// gets its answers, however slow the machine.
    static let harmless = 2_000
    /// Nanoseconds for which a request may wait. A client gives up after a second or more, and the network and the
    /// event loops want their share of that.
    static let patience: UInt64 = 500_000_000
    /// Nanoseconds over which answers are counted, or more: until the first answer after them.
    static let period: UInt64 = 100_000_000

    private(set) var waiting = 0
    /// So many can be answered within `patience`. Nil: nobody knows, or needs to.
    private(set) var limit: Int?

    /// Calls of `remove` that end only the first part of a request.
    private var continued = 0

    // Of this period, which began with an answer.
    private var began: UInt64 = 0
    private var answers = 0
    private var peak = 0
    private var formerPeak = 0

    var hasRoom: Bool { waiting < limit ?? .max }

    mutating func add() {
        waiting += 1
        peak = max(peak, waiting)
    }

    /// A waiting request continues elsewhere, and `remove` is called twice for it. Only the later call counts.
    mutating func addContinuation() { continued += 1 }

    /// - Parameter now: when it was answered, in nanoseconds of CLOCK_MONOTONIC; nil: it failed, which says nothing
    ///   of how fast answers can be given.
    mutating func remove(answeredAt now: UInt64?) {
        guard continued == 0 else { return continued -= 1 }
        waiting -= 1
        // Whoever comes now finds a node at rest.
        if waiting == 0 { self = Backlog() }
        guard let now else { return }
        answers += 1
        if now >= began + Self.period { endPeriod(at: now) }
    }

    private mutating func endPeriod(at now: UInt64) {
        if peak < Self.harmless {
            limit = nil
        } else if limit != nil || (formerPeak >= Self.harmless && peak >= formerPeak) {
            let inTime = max(Self.harmless, Int(UInt64(answers) * Self.patience / (now - began)))
            // Answers come in bunches, and a disk may be slow for a moment.
            limit = ((limit ?? inTime) + inTime) / 2
        }
        (formerPeak, peak, answers, began) = (peak, waiting, 0, now)
    }
}
