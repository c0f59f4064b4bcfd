/// A decimal number, `magnitude × 10^exponent`, that keeps its trailing zeroes.
///
/// Values are exact up to `digitsMax` significant digits and rounded beyond. Equality and order
/// ignore trailing zeroes. Operations return nil when the exponent leaves its range.
package struct ExactDecimal: Sendable {
    package static let digitsMax = 36
    package static let exponentMax = 1_000

    /// False for zero.
    package private(set) var isNegative: Bool
    package private(set) var magnitude: UInt128
    package private(set) var exponent: Int

    package enum Rounding: Sendable {
        case halfAwayFromZero, towardZero, floor, ceiling
    }

    package init(_ value: Int) {
        isNegative = value < 0
        magnitude = UInt128(value.magnitude)
        exponent = 0
    }

    package init?(negative: Bool, magnitude: UInt128, exponent: Int) {
        self.magnitude = magnitude
        self.exponent = exponent
        isNegative = negative && magnitude != 0
        if magnitude >= Self.powers[Self.digitsMax] {
            self = dropping(digitCount - Self.digitsMax, .halfAwayFromZero)
            if digitCount > Self.digitsMax { self = dropping(1, .towardZero) }
        }
        guard abs(self.exponent) <= Self.exponentMax else { return nil }
    }

    /// Parses `[+-]digits[.digits][e[+-]digits]`.
    package init?(_ text: some StringProtocol) {
        var scanner = ByteScanner(text)
        let negative = scanner.take("-")
        if !negative { _ = scanner.take("+") }
        var magnitude: UInt128 = 0
        var exponent = 0
        for isFraction in [false, true] {
            if isFraction, !scanner.take(".") { break }
            guard scanner.peek().isDigit else { return nil }
            while let digit = scanner.digits(1) {
                if magnitude < Self.powers[Self.digitsMax] {
                    magnitude = magnitude * 10 + UInt128(digit)
                    if isFraction { exponent -= 1 }
                } else if !isFraction {
                    exponent += 1
                }
            }
        }
        if scanner.take("e") || scanner.take("E") {
            let start = scanner.position
            scanner.position = scanner.bytes.count
            guard let written = Int32(scanner.text(from: start)) else { return nil }
            exponent += Int(written)
        }
        guard scanner.isAtEnd else { return nil }
        self.init(negative: negative, magnitude: magnitude, exponent: exponent)
    }

    /// 10^0 to 10^38, the largest that fits.
    static let powers: [UInt128] = (0..<38).reduce(into: [1]) { all, last in
        all.append(all[last] * 10)
    }

    package var isZero: Bool { magnitude == 0 }

    /// Zero has no digits.
    var digitCount: Int { Self.powers.firstIndex { magnitude < $0 } ?? Self.powers.count }

    /// The number of digits after the decimal point.
    package var scale: Int { max(0, -exponent) }

    package var negated: Self {
        var result = self
        result.isNegative = !isNegative && !isZero
        return result
    }

    package var absolute: Self { isNegative ? negated : self }

    /// The same value without trailing zeroes.
    package var normalized: Self {
        guard !isZero else { return Self(0) }
        var result = self
        while result.magnitude % 10 == 0 {
            result.magnitude /= 10
            result.exponent += 1
        }
        return result
    }

    /// Nil if the value has a fraction or more than 18 digits.
    package var integer: Int? {
        let value = exponent == 0 ? self : normalized
        guard value.exponent >= 0, value.digitCount + value.exponent <= 18 else { return nil }
        let result = Int(value.magnitude * Self.powers[value.exponent])
        return isNegative ? -result : result
    }

    /// Rounds to at most `scale` digits after the decimal point.
    package func rounded(scale: Int, _ rule: Rounding = .halfAwayFromZero) -> Self {
        -exponent > scale ? dropping(-exponent - scale, rule) : self
    }

    /// Removes the last `count` digits of the magnitude.
    func dropping(_ count: Int, _ rule: Rounding) -> Self {
        guard count > 0 else { return self }
        let fits = count < Self.powers.count
        let (kept, rest) =
            fits ? magnitude.quotientAndRemainder(dividingBy: Self.powers[count]) : (0, magnitude)
        let up =
            switch rule {
            case .halfAwayFromZero: fits && rest >= Self.powers[count] / 2
            case .towardZero: false
            case .floor: isNegative && rest != 0
            case .ceiling: !isNegative && rest != 0
            }
        var result = self
        result.magnitude = kept + (up ? 1 : 0)
        result.exponent += count
        result.isNegative = isNegative && !result.isZero
        return result
    }
}

extension ExactDecimal: Comparable, Hashable {
    /// -1, 0 or 1.
    package func compare(_ other: Self) -> Int {
        if isNegative != other.isNegative { return isNegative ? -1 : 1 }
        var (a, b) = (magnitude, other.magnitude)
        let sign = isNegative ? -1 : 1
        if a != 0, b != 0, exponent != other.exponent {
            let lead = (digitCount + exponent) - (other.digitCount + other.exponent)
            if lead != 0 { return sign * lead.signum() }
            let shift = exponent - other.exponent
            if shift > 0 { a *= Self.powers[shift] } else { b *= Self.powers[-shift] }
        }
        return a == b ? 0 : (a < b ? -sign : sign)
    }

    package static func == (a: Self, b: Self) -> Bool { a.compare(b) == 0 }
    package static func < (a: Self, b: Self) -> Bool { a.compare(b) < 0 }

    package func hash(into hasher: inout Hasher) {
        let value = normalized
        hasher.combine(value.isNegative)
        hasher.combine(value.magnitude)
        hasher.combine(value.exponent)
    }
}

extension ExactDecimal: CustomStringConvertible {
    /// Plain notation, without an exponent.
    package var description: String {
        var digits = Array(String(magnitude).utf8)
        if exponent < 0 {
            digits = repeatElement(48, count: max(0, scale + 1 - digits.count)) + digits
            digits.insert(46, at: digits.count - scale)
        } else if !isZero {
            digits += repeatElement(48, count: exponent)
        }
        return (isNegative ? "-" : "") + String(decoding: digits, as: UTF8.self)
    }
}
