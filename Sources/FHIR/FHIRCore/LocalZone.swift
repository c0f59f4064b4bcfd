/// The time zone of dates and times that name none.
package struct LocalZone: Hashable, Sendable {
    /// A span of time with one offset from UTC.
    package struct Period: Hashable, Sendable {
        /// In seconds since 1970. The first period also covers all earlier time.
        package var start: Int64
        package var offsetSeconds: Int64

        package init(start: Int64, offsetSeconds: Int64) {
            self.start = start
            self.offsetSeconds = offsetSeconds
        }
    }

    package static let utc = LocalZone(name: "UTC", periods: [])
    /// No two zones have ever been further apart, in microseconds.
    package static let differenceMax: Int64 = 32 * 3_600 * Calendar.microsecondsPerSecond

    package let name: String
    /// In ascending order.
    package let periods: [Period]

    package init(name: String, periods: [Period]) {
        self.name = name
        self.periods = periods
    }

    /// The first instant at which the zone's clocks show this time or a later one. Both are in microseconds since 1970.
    package func instant(ofLocal time: Int64) -> Int64 {
        guard !periods.isEmpty else { return time }
        let second = Calendar.microsecondsPerSecond
        var (low, high) = (0, periods.count - 1)
        while low < high {
            let middle = (low + high) / 2
            let localEnd = (periods[middle + 1].start + periods[middle].offsetSeconds) * second
            if time < localEnd { high = middle } else { low = middle + 1 }
        }
        let instant = time - periods[low].offsetSeconds * second
        return low == 0 ? instant : max(instant, periods[low].start * second)
    }
}
