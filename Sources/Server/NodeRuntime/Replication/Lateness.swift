/// The recent periods in which a turn of consensus was overdue, because the member lacked CPU time or had too many events.
/// Times are nanoseconds of one clock.
struct Lateness {
    private static let periodsMax: Int = 256

    private var periods: [Range<UInt64>] = []

    /// Periods come in order.
    mutating func add(_ period: Range<UInt64>) {
        let start: UInt64 = max(period.lowerBound, periods.last?.upperBound ?? 0)
        periods =
            periods.suffix(Self.periodsMax - 1) + [
                min(start, period.upperBound)..<period.upperBound
            ]
    }

    /// Whether they cover a third of the window that ends now. A read needs several turns in a row.
    func isHigh(at now: UInt64, within window: UInt64) -> Bool {
        let recent: Range<UInt64> = (now - min(now, window))..<now
        return 3 * periods.reduce(0) { $0 + $1.clamped(to: recent).count } >= window
    }
}
