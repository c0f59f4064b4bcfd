/// A UCUM unit in canonical form: a factor times a product of powers of base units.
package struct UCUMUnit: Sendable {
    package static let codeBytesMax = 256
    package static let nestingMax = 8
    package static let powerMax = 99

    /// The factor is a fraction so that `/min` and `[tsp_us]` stay exact.
    var numerator = ExactDecimal(1)
    var denominator = ExactDecimal(1)
    /// Non-zero powers by base unit. Arbitrary and logarithmic units are their own base units.
    var powers: [String: Int] = [:]
    /// Added to a value before the factor applies. Only temperature scales have one.
    var offset: ExactDecimal?

    init() {}

    /// Parses a case-sensitive UCUM code. Nil if it is malformed, unknown or beyond the limits.
    package init?(_ code: String) {
        guard let unit = UCUMParser.parse(code, atoms: UCUMTable.atoms) else { return nil }
        self = unit
    }

    /// The base units in a fixed order, such as `g.m-3`; `1` for a pure number. Two units convert
    /// into each other exactly when these codes are equal.
    package var canonicalCode: String {
        let terms = powers.sorted { $0.key < $1.key }.map { $1 == 1 ? $0 : "\($0)\($1)" }
        return terms.isEmpty ? "1" : terms.joined(separator: ".")
    }

    /// A value of this unit, expressed in `canonicalCode`.
    package func canonicalValue(_ value: ExactDecimal) -> ExactDecimal? {
        scaled(value)?.divided(by: denominator)
    }

    /// Nil if the units measure different things.
    package func convert(_ value: ExactDecimal, to target: Self) -> ExactDecimal? {
        guard powers == target.powers,
            let dividend = scaled(value)?.multiplied(by: target.denominator),
            let divisor = denominator.multiplied(by: target.numerator),
            let shift = (target.offset ?? ExactDecimal(0)).multiplied(by: divisor)
        else { return nil }
        return dividend.subtracting(shift)?.divided(by: divisor)
    }

    /// Compares by cross-multiplying, which avoids the rounding of a division.
    func compare(_ value: ExactDecimal, with other: ExactDecimal, in unit: Self) -> Int? {
        guard powers == unit.powers, let a = scaled(value)?.multiplied(by: unit.denominator),
            let b = unit.scaled(other)?.multiplied(by: denominator)
        else { return nil }
        return a.compare(b)
    }

    /// Whether one step of this unit is larger than one step of the other.
    func isCoarser(than other: Self) -> Bool {
        guard let a = numerator.multiplied(by: other.denominator),
            let b = other.numerator.multiplied(by: denominator)
        else { return false }
        return a > b
    }

    private func scaled(_ value: ExactDecimal) -> ExactDecimal? {
        value.adding(offset ?? ExactDecimal(0))?.multiplied(by: numerator)
    }

    /// `self × other^power`. Nil for a temperature scale, which has no products (UCUM §22).
    func multiplied(by other: Self, power: Int) -> Self? {
        guard offset == nil, other.offset == nil,
            let top = other.numerator.raised(to: abs(power)),
            let bottom = other.denominator.raised(to: abs(power)),
            let numerator = numerator.multiplied(by: power < 0 ? bottom : top),
            let denominator = denominator.multiplied(by: power < 0 ? top : bottom)
        else { return nil }
        var result = self
        (result.numerator, result.denominator) = (numerator.normalized, denominator.normalized)
        for (base, count) in other.powers {
            let sum = powers[base, default: 0] + count * power
            result.powers[base] = sum == 0 ? nil : sum
        }
        return result
    }
}
