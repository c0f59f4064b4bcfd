/// How many groups that nobody has asked for may look for a leader at once: as many as the node keeps up with. Ticks
/// that it has no time for are lost, and so every timeout of those that clients wait for grows with the overload.
struct Pace: Sendable {
    private(set) var most: Int
    private let range: ClosedRange<Int>
    /// The tick at which `most` last changed.
    private var changedAt: UInt64 = 0

    /// - Parameter range: of `most`, however well or badly the node keeps up.
    init(atFirst most: Int, within range: ClosedRange<Int>) {
        self.most = most
        self.range = range
    }

    /// The shell was too busy for so many ticks: half as many for one, a third for two.
    mutating func fellBehind(by skipped: Int, at tick: UInt64) {
        change(to: most / (1 + skipped), at: tick)
    }

    /// Twice as many, if for so many ticks nothing has changed.
    mutating func keptUp(at tick: UInt64, for wait: Int) {
        if tick - changedAt >= UInt64(wait) { change(to: most * 2, at: tick) }
    }

    private mutating func change(to wanted: Int, at tick: UInt64) {
        most = min(max(wanted, range.lowerBound), range.upperBound)
        changedAt = tick
    }
}
