import FHIRCore

extension Temporal {
    /// -1, 0 or 1; nil when precision or a missing offset leaves the order unknown (FHIRPath 6.2).
    ///
    /// A value without a time of day is compared with the other value's date as written. A time of
    /// day without an offset may be in any zone. Both values must be times, or neither.
    package func compare(_ other: Self) -> Int? {
        var (a, b) = (span, other.span)
        var isCertain = true
        if precision >= .hour, other.precision >= .hour,
            offsetMinutes != nil || other.offsetMinutes != nil
        {
            (a, b) = (utcSpan, other.utcSpan)
            isCertain = offsetMinutes != nil && other.offsetMinutes != nil
        }
        if a.upperBound <= b.lowerBound { return -1 }
        if b.upperBound <= a.lowerBound { return 1 }
        guard isCertain, a == b else { return nil }
        return (nanosecond - other.nanosecond).signum()
    }

    /// The local seconds that the value covers.
    private var span: Range<Int> {
        let length =
            switch precision {
            case .year: (Calendar.isLeap(year) ? 366 : 365) * 86_400
            case .month: Calendar.days(inMonth: month, of: year) * 86_400
            case .day: 86_400
            case .hour: 3_600
            case .minute: 60
            case .second: 1
            }
        let start = localSeconds
        return start..<start + length
    }

    private var utcSpan: Range<Int> {
        let local = span
        let earliest = local.lowerBound - (offsetMinutes ?? 14 * 60) * 60
        return earliest..<local.upperBound - (offsetMinutes ?? -12 * 60) * 60
    }

    /// Calendar arithmetic (FHIRPath 6.7). The fraction of a unit above seconds is ignored. An
    /// amount finer than the value is converted to the value's precision and truncated.
    ///
    /// - Returns: nil outside the years 1 to 9999. A time wraps around midnight.
    package func adding(_ amount: ExactDecimal, _ unit: CalendarUnit) -> Self? {
        let amount = unit >= .second ? amount : amount.rounded(scale: 0, .towardZero)
        guard
            let exact = amount.multiplied(by: ExactDecimal(unit.milliseconds)),
            let milliseconds = exact.rounded(scale: 0, .towardZero).integer
        else { return nil }
        var result = self
        if unit <= .month || precision <= .month {
            var months = milliseconds / CalendarUnit.month.milliseconds
            if unit == .year || (precision == .year && unit != .month) {
                months = milliseconds / CalendarUnit.year.milliseconds * 12
            }
            if precision == .year { months -= months % 12 }
            let (year, month) = Self.floorDivide(year * 12 + month - 1 + months, 12)
            (result.year, result.month) = (year, month + 1)
            result.day = min(day, Calendar.days(inMonth: month + 1, of: year))
        } else {
            let step =
                switch precision {
                case .second: [1_000, 100, 10, 1][min(3, fractionDigits)]
                case .minute: CalendarUnit.minute.milliseconds
                case .hour: CalendarUnit.hour.milliseconds
                default: CalendarUnit.day.milliseconds
                }
            let total = milliseconds - milliseconds % step + nanosecond / 1_000_000
            let (seconds, rest) = Self.floorDivide(total, 1_000)
            result.nanosecond = rest * 1_000_000 + nanosecond % 1_000_000
            result.localSeconds += seconds
        }
        return result.isValid ? result : nil
    }
}

/// The calendar duration keywords, longest first.
package enum CalendarUnit: Int, CaseIterable, Comparable, Sendable {
    case year, month, week, day, hour, minute, second, millisecond

    private static let keywords = [
        "year", "month", "week", "day", "hour", "minute", "second", "millisecond",
    ]
    private static let codes = ["a", "mo", "wk", "d", "h", "min", "s", "ms"]

    /// Singular or plural.
    package init?(keyword: String) {
        let singular = keyword.hasSuffix("s") ? String(keyword.dropLast()) : keyword
        guard let index = Self.keywords.firstIndex(of: singular) else { return nil }
        self.init(rawValue: index)
    }

    init?(ucumCode: String) {
        guard let index = Self.codes.firstIndex(of: ucumCode) else { return nil }
        self.init(rawValue: index)
    }

    package var keyword: String { Self.keywords[rawValue] }

    /// UCUM's `a` and `mo` are averages, so they only approximate a calendar year and month.
    package var ucumCode: String { Self.codes[rawValue] }

    /// A year counts as 365 days and a month as 30 (FHIRPath 5.5.7).
    var milliseconds: Int {
        switch self {
        case .year: 365 * 86_400_000
        case .month: 30 * 86_400_000
        case .week: 7 * 86_400_000
        case .day: 86_400_000
        case .hour: 3_600_000
        case .minute: 60_000
        case .second: 1_000
        case .millisecond: 1
        }
    }

    package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
}
