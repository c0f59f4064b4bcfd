import FHIRCore

extension ExactDecimal {
    private static let boundaryDigitsMax = 28

    /// The least or greatest value that rounds to this one. Nil if it cannot be represented.
    ///
    /// - Parameter digits: after the decimal point; nil for as many as the boundary has.
    func boundary(isHigh: Bool, digits: Int?) -> Self? {
        guard let half = Self(negative: !isHigh, magnitude: 5, exponent: exponent - 1),
            let exact = adding(half)
        else { return nil }
        guard let digits else { return exact }
        guard (0...Self.boundaryDigitsMax).contains(digits) else { return nil }
        let rounded = exact.rounded(scale: digits, isHigh ? .ceiling : .floor)
        let zeroes = digits + rounded.exponent
        guard rounded.digitCount + zeroes <= Self.digitsMax else { return nil }
        return Self(
            negative: rounded.isNegative, magnitude: rounded.magnitude * Self.powers[zeroes],
            exponent: -digits)
    }
}

extension Temporal {
    /// The earliest or latest value that this one covers. Nil if no value of its kind has that many digits.
    ///
    /// - Parameter digits: such as 6 for a month and 17 for a millisecond; nil for the most that its kind has.
    func boundary(isHigh: Bool, digits: Int?) -> Self? {
        let (skipped, most) = (kind == .time ? 8 : 0, kind == .date ? 8 : 17)
        let wanted = digits.map { $0 + skipped } ?? most
        guard wanted > skipped, wanted <= most, [4, 6, 8, 10, 12, 14, 17].contains(wanted),
            let target = Precision(rawValue: min(wanted, 14) / 2 - 2)
        else { return nil }
        func field(_ level: Precision, _ own: Int, _ lowest: Int, _ highest: Int) -> Int {
            level > target ? lowest : level > precision && isHigh ? highest : own
        }
        var result = self
        result.precision = target
        result.month = field(.month, month, 1, 12)
        result.day = field(.day, day, 1, Calendar.days(inMonth: result.month, of: year))
        result.hour = field(.hour, hour, 0, 23)
        result.minute = field(.minute, minute, 0, 59)
        result.second = field(.second, second, 0, 59)
        result.fractionDigits = wanted < 17 ? 0 : digits == nil ? max(3, fractionDigits) : 3
        func unit(_ digits: Int) -> Int { Int(ExactDecimal.powers[9 - digits]) }
        let exact = isHigh ? nanosecond + unit(fractionDigits) - 1 : nanosecond
        result.nanosecond = exact - exact % unit(result.fractionDigits)
        if target < .hour {
            result.offsetMinutes = nil
        } else if kind == .dateTime, offsetMinutes == nil {
            // The last and the first time zone.
            result.offsetMinutes = isHigh ? -12 * 60 : 14 * 60
        }
        return result
    }
}
