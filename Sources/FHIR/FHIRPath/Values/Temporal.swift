import FHIRCore

/// A FHIRPath date, date-time or time, with the precision and offset that it was written with.
package struct Temporal: Sendable {
    package enum Kind: Sendable { case date, dateTime, time }

    /// Seconds and their fraction are one precision (FHIRPath 6.1.1).
    package enum Precision: Int, Comparable, Sendable {
        case year, month, day, hour, minute, second
        package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
    }

    package internal(set) var kind: Kind
    package internal(set) var precision = Precision.year
    // Fields beyond the precision have their lowest value. A time is on 1970-01-01.
    package internal(set) var year = 1970
    package internal(set) var month = 1
    package internal(set) var day = 1
    package internal(set) var hour = 0
    package internal(set) var minute = 0
    package internal(set) var second = 0
    package internal(set) var nanosecond = 0
    /// The digits written after the seconds, at most 9.
    package internal(set) var fractionDigits = 0
    /// Minutes east of UTC.
    package internal(set) var offsetMinutes: Int?
    /// Whether an offset of zero is written `Z`.
    var writesZ = true

    /// Parses the whole text, without the `@` or `@T` of a literal. Nil if it is not valid.
    package init?(_ text: String, as kind: Kind) {
        var scanner = ByteScanner(text)
        self.init(scanning: &scanner, isTime: kind == .time)
        guard scanner.isAtEnd, isValid, kind != .date || self.kind == .date else { return nil }
        self.kind = kind
    }

    /// A date-time with milliseconds. Nil outside the years 1 to 9999.
    package init?(microsecondsSinceEpoch time: Int64, offsetMinutes: Int) {
        guard offsetMinutes.magnitude <= 14 * 60 else { return nil }
        kind = .dateTime
        precision = .second
        fractionDigits = 3
        self.offsetMinutes = offsetMinutes
        let (seconds, microseconds) = Self.floorDivide(Int(time), 1_000_000)
        nanosecond = microseconds / 1_000 * 1_000_000
        localSeconds = seconds + offsetMinutes * 60
        guard isValid else { return nil }
    }

    /// Reads the longest prefix that has the syntax of a value. The caller checks `isValid`.
    init(scanning scanner: inout ByteScanner, isTime: Bool) {
        kind = isTime ? .time : .date
        if !isTime {
            year = scanner.digits(4) ?? 0
            if let value = scanner.digits(2, after: "-") {
                (month, precision) = (value, .month)
                if let value = scanner.digits(2, after: "-") { (day, precision) = (value, .day) }
            }
            guard scanner.take("T") else { return }
            kind = .dateTime
            guard precision == .day else { return }
        }
        guard let value = scanner.digits(2) else { return }
        (hour, precision) = (value, .hour)
        if let value = scanner.digits(2, after: ":") {
            (minute, precision) = (value, .minute)
            scanSeconds(&scanner)
        }
        if !isTime { scanOffset(&scanner) }
    }

    private mutating func scanSeconds(_ scanner: inout ByteScanner) {
        guard let value = scanner.digits(2, after: ":") else { return }
        (second, precision) = (value, .second)
        guard scanner.peek(1).isDigit, scanner.take(".") else { return }
        var weight = 100_000_000
        while let digit = scanner.digits(1) {
            nanosecond += digit * weight
            weight /= 10
            fractionDigits = min(9, fractionDigits + 1)
        }
    }

    private mutating func scanOffset(_ scanner: inout ByteScanner) {
        if scanner.take("Z") {
            offsetMinutes = 0
            return
        }
        let start = scanner.position
        let sign = scanner.sees("-") ? -1 : 1
        guard let hours = scanner.digits(2, after: sign < 0 ? "-" : "+"),
            let minutes = scanner.digits(2, after: ":"), minutes < 60
        else {
            scanner.position = start
            return
        }
        offsetMinutes = sign * (hours * 60 + minutes)
        writesZ = false
    }

    /// FHIR allows a leap second.
    var isValid: Bool {
        guard (1...9_999).contains(year), (1...12).contains(month) else { return false }
        guard day >= 1, day <= Calendar.days(inMonth: month, of: year) else { return false }
        guard kind != .time || precision >= .hour else { return false }
        return hour < 24 && minute < 60 && second <= 60 && abs(offsetMinutes ?? 0) <= 14 * 60
    }

    /// Seconds since 1970-01-01T00:00:00 on the value's own clock, ignoring the offset.
    var localSeconds: Int {
        get {
            let days = Calendar.daysSinceEpoch(year: year, month: month, day: day)
            return ((days * 24 + hour) * 60 + minute) * 60 + second
        }
        set {
            let (days, rest) = Self.floorDivide(newValue, 86_400)
            if kind != .time { (year, month, day) = Calendar.date(daysSinceEpoch: days) }
            (hour, minute, second) = (rest / 3_600, rest / 60 % 60, rest % 60)
        }
    }

    static func floorDivide(_ value: Int, _ divisor: Int) -> (quotient: Int, remainder: Int) {
        let remainder = (value % divisor + divisor) % divisor
        return ((value - remainder) / divisor, remainder)
    }

    /// The date or time part of a date-time, or a date as a date-time.
    func converted(to kind: Kind) -> Self {
        var result = self
        result.kind = kind
        if kind != .dateTime { result.offsetMinutes = nil }
        if kind == .time { (result.year, result.month, result.day) = (1970, 1, 1) }
        if kind == .date {
            result.precision = min(precision, .day)
            (result.hour, result.minute, result.second) = (0, 0, 0)
            (result.nanosecond, result.fractionDigits) = (0, 0)
        }
        return result
    }
}

extension Temporal: CustomStringConvertible {
    /// ISO 8601, as `toString()` and FHIR's JSON write it.
    package var description: String {
        func padded(_ value: Int, _ width: Int = 2) -> String {
            let digits = String(value)
            return String(repeating: "0", count: max(0, width - digits.count)) + digits
        }
        var text = ""
        if kind != .time {
            text = padded(year, 4)
            if precision >= .month { text += "-" + padded(month) }
            if precision >= .day { text += "-" + padded(day) }
            if precision >= .hour { text += "T" }
        }
        if precision >= .hour { text += padded(hour) }
        if precision >= .minute { text += ":" + padded(minute) }
        if precision >= .second { text += ":" + padded(second) }
        if fractionDigits > 0 { text += "." + padded(nanosecond, 9).prefix(fractionDigits) }
        guard let offset = offsetMinutes else { return text }
        if offset == 0, writesZ { return text + "Z" }
        return "\(text)\(offset < 0 ? "-" : "+")\(padded(abs(offset) / 60)):"
            + padded(abs(offset) % 60)
    }
}
