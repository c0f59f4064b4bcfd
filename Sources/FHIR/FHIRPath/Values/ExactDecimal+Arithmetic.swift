extension ExactDecimal {
    /// The significant digits of a quotient that does not terminate.
    package static let quotientDigits = 28
    /// The significant digits kept from a calculation in `Double`.
    static let doubleDigits = 15

    package func adding(_ other: Self) -> Self? {
        let (high, low) = exponent >= other.exponent ? (self, other) : (other, self)
        guard !high.isZero else { return low }
        // Align the exponents as far as 38 digits allow, and round the smaller operand to match.
        let gap = high.exponent - low.exponent
        let shift = min(gap, 38 - high.digitCount)
        let a = high.magnitude * Self.powers[shift]
        let b = low.dropping(gap - shift, .halfAwayFromZero).magnitude
        let sum = high.isNegative == low.isNegative ? a + b : max(a, b) - min(a, b)
        return Self(
            negative: a >= b ? high.isNegative : low.isNegative, magnitude: sum,
            exponent: high.exponent - shift)
    }

    package func subtracting(_ other: Self) -> Self? { adding(other.negated) }

    package func multiplied(by other: Self) -> Self? {
        let excess = max(0, digitCount + other.digitCount - 38)
        let product =
            excess == 0
            ? magnitude * other.magnitude
            : Self.powers[excess].dividingFullWidth(
                magnitude.multipliedFullWidth(by: other.magnitude)
            ).quotient
        return Self(
            negative: isNegative != other.isNegative, magnitude: product,
            exponent: exponent + other.exponent + excess)
    }

    /// Nil also for a divisor of zero.
    package func divided(by other: Self) -> Self? {
        guard !other.isZero else { return nil }
        var (quotient, rest) = magnitude.quotientAndRemainder(dividingBy: other.magnitude)
        var exponent = exponent - other.exponent
        while rest != 0, quotient < Self.powers[Self.quotientDigits - 1] {
            let next = (rest * 10).quotientAndRemainder(dividingBy: other.magnitude)
            quotient = quotient * 10 + next.quotient
            rest = next.remainder
            exponent -= 1
        }
        if rest * 2 >= other.magnitude { quotient += 1 }
        return Self(
            negative: isNegative != other.isNegative, magnitude: quotient, exponent: exponent)
    }

    /// Truncated division; the remainder has the sign of the dividend. Nil for a divisor of zero
    /// and for a quotient of more than `digitsMax` digits.
    package func quotientAndRemainder(dividingBy other: Self) -> (Self, Self)? {
        guard !other.isZero else { return nil }
        guard absolute >= other.absolute else { return (Self(0), self) }
        // The divisor is not larger than the dividend, so it fits at the dividend's exponent.
        let divisor = other.magnitude * Self.powers[max(0, other.exponent - exponent)]
        var (whole, rest) = magnitude.quotientAndRemainder(dividingBy: divisor)
        for _ in 0..<max(0, exponent - other.exponent) {
            guard whole < Self.powers[Self.digitsMax - 1] else { return nil }
            whole = whole * 10 + rest * 10 / divisor
            rest = rest * 10 % divisor
        }
        guard
            let quotient = Self(
                negative: isNegative != other.isNegative, magnitude: whole, exponent: 0),
            let remainder = Self(
                negative: isNegative, magnitude: rest, exponent: min(exponent, other.exponent))
        else { return nil }
        return (quotient, remainder)
    }

    package func raised(to power: Int) -> Self? {
        var result: Self? = Self(1)
        var square: Self? = self
        var rest = power.magnitude
        while rest > 0 {
            guard let factor = square else { return nil }
            if rest & 1 == 1 { result = result?.multiplied(by: factor) }
            square = factor.multiplied(by: factor)
            rest >>= 1
        }
        return power < 0 ? result.flatMap(Self(1).divided) : result
    }

    /// Rounds to `doubleDigits`, which hides the binary rounding error. Nil for NaN and infinity.
    init?(approximating value: Double) {
        guard value.isFinite, let exact = Self(value.description) else { return nil }
        self = exact.dropping(exact.digitCount - Self.doubleDigits, .halfAwayFromZero).normalized
    }

    var double: Double { Double("\(isNegative ? "-" : "")\(magnitude)e\(exponent)") ?? .nan }
}

/// `exp` and `ln` by series, because a pure module cannot import the C library.
enum Transcendental {
    /// ln 2 in two parts; multiples of the first are exact.
    private static let ln2 = (high: 0.693_147_180_369_123_8, low: 1.908_214_929_270_587_7e-10)

    /// NaN if the result overflows or underflows.
    static func exp(_ x: Double) -> Double {
        guard abs(x) < 708 else { return .nan }
        let twos = (x / ln2.high).rounded()
        let rest = x - twos * ln2.high - twos * ln2.low
        var sum = 1.0
        for term in (1...20).reversed() { sum = 1 + sum * rest / Double(term) }
        return Double(sign: .plus, exponent: Int(twos), significand: sum)
    }

    /// NaN unless `x` is positive and finite.
    static func ln(_ x: Double) -> Double {
        guard x > 0, x.isFinite else { return .nan }
        let halve = x.significand > 2.0.squareRoot()
        let significand = halve ? x.significand / 2 : x.significand
        let twos = Double(x.exponent + (halve ? 1 : 0))
        // ln m = 2 atanh((m - 1) / (m + 1))
        let z = (significand - 1) / (significand + 1)
        var sum = 0.0
        for term in (0...14).reversed() { sum = sum * z * z + 1 / Double(2 * term + 1) }
        return twos * ln2.high + (2 * z * sum + twos * ln2.low)
    }
}
