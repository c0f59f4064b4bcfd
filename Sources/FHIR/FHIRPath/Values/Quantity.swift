/// A FHIRPath quantity: a decimal with a unit.
package struct Quantity: Sendable {
    package enum Unit: Equatable, Sendable {
        /// A UCUM code. One that is not in the table is comparable only with the same code.
        case ucum(String)
        case calendar(CalendarUnit)
        /// The code or display text of a FHIR Quantity outside UCUM; comparable only with itself.
        case other(system: String?, code: String)

        /// Calendar keywords may be quoted like codes.
        init(quoted text: String) {
            self = CalendarUnit(keyword: text).map(Self.calendar) ?? .ucum(text)
        }

        package var code: String {
            switch self {
            case .ucum(let code), .other(_, let code): code
            case .calendar(let unit): unit.keyword
            }
        }

        /// Nil for calendar years and months, whose lengths vary.
        var ucumCode: String? {
            switch self {
            case .ucum(let code): code
            case .calendar(let unit): unit > .month ? unit.ucumCode : nil
            case .other: nil
            }
        }

        /// The nearest UCUM unit.
        var definite: Self {
            if case .calendar(let unit) = self { .ucum(unit.ucumCode) } else { self }
        }
    }

    package var value: ExactDecimal
    package var unit: Unit

    package init(_ value: ExactDecimal, _ unit: Unit = .ucum("1")) {
        self.value = value
        self.unit = unit
    }

    /// Parses `4`, `4.5 'mg'` or `4 days` (FHIRPath 5.5.7).
    init?(_ text: String) {
        var scanner = ByteScanner(text)
        scanner.skip { $0.isDigit || "+-.".utf8.contains($0) }
        guard let value = ExactDecimal(scanner.text(from: 0)) else { return nil }
        self.init(value)
        scanner.skip(while: \.isSpace)
        if scanner.isAtEnd { return }
        let isQuoted = scanner.take("'")
        let start = scanner.position
        scanner.skip { $0 != UInt8(ascii: "'") }
        let code = scanner.text(from: start)
        guard !code.isEmpty, isQuoted ? scanner.take("'") : CalendarUnit(keyword: code) != nil,
            scanner.isAtEnd
        else { return nil }
        unit = Unit(quoted: code)
    }

    /// Both units in canonical form, if they measure the same thing.
    private static func canonical(_ a: Unit, _ b: Unit) -> (UCUMUnit, UCUMUnit)? {
        if case .calendar(let a) = a, case .calendar(let b) = b {
            func length(_ unit: CalendarUnit) -> UCUMUnit {
                var result = UCUMUnit()
                let months = unit == .year ? 12 : 1
                result.numerator = ExactDecimal(max(a, b) <= .month ? months : unit.milliseconds)
                return result
            }
            return (length(a), length(b))
        }
        guard let a = a.ucumCode.flatMap(UCUMUnit.init), let b = b.ucumCode.flatMap(UCUMUnit.init),
            a.powers == b.powers
        else { return nil }
        return (a, b)
    }

    /// -1, 0 or 1; nil if the units are not comparable.
    package func compare(_ other: Self) -> Int? {
        if unit == other.unit { return value.compare(other.value) }
        guard let (a, b) = Self.canonical(unit, other.unit) else { return nil }
        return a.compare(value, with: other.value, in: b)
    }

    /// Nil if the units are not comparable.
    package func converted(to target: Unit) -> Self? {
        if unit == target { return self }
        guard let (a, b) = Self.canonical(unit, target) else { return nil }
        return a.convert(value, to: b).map { Self($0, target) }
    }

    /// Equal at the precision of the less precise value, in the coarser unit (FHIRPath 6.1.2).
    func isEquivalent(to other: Self) -> Bool {
        if unit == other.unit { return value.isEquivalent(to: other.value) }
        guard let (a, b) = Self.canonical(unit.definite, other.unit.definite) else { return false }
        return a.isCoarser(than: b)
            ? b.convert(other.value, to: a)?.isEquivalent(to: value) == true
            : a.convert(value, to: b)?.isEquivalent(to: other.value) == true
    }

    /// The sum, in the finer unit. Nil if the units are not comparable, or are different
    /// temperature scales, where it is unknown which operand is a difference.
    func adding(_ other: Self) -> Self? {
        if unit == other.unit { return value.adding(other.value).map { Self($0, unit) } }
        guard let (a, b) = Self.canonical(unit, other.unit), a.offset == nil, b.offset == nil
        else { return nil }
        return a.isCoarser(than: b)
            ? a.convert(value, to: b)?.adding(other.value).map { Self($0, other.unit) }
            : b.convert(other.value, to: a)?.adding(value).map { Self($0, unit) }
    }

    /// The product or quotient. Nil if the result has no valid unit.
    func multiplied(by other: Self, dividing: Bool) -> Self? {
        let result = dividing ? value.divided(by: other.value) : value.multiplied(by: other.value)
        guard let result else { return nil }
        if other.unit == .ucum("1") { return Self(result, unit) }
        if unit == .ucum("1"), !dividing { return Self(result, other.unit) }
        if unit == other.unit, dividing { return Self(result) }
        guard let left = unit.ucumCode, var right = other.unit.ucumCode else { return nil }
        if right.hasPrefix("/") { right = "1" + right }
        if right.contains(where: { $0 == "." || $0 == "/" }) { right = "(\(right))" }
        let code = left + (dividing ? "/" : ".") + right
        return UCUMUnit(code) == nil ? nil : Self(result, .ucum(code))
    }
}

extension Quantity: CustomStringConvertible {
    package var description: String {
        guard case .calendar(let unit) = unit else { return "\(value) '\(unit.code)'" }
        return "\(value) \(unit.keyword)\(value.absolute == ExactDecimal(1) ? "" : "s")"
    }
}

extension ExactDecimal {
    /// Equal after rounding to the less precise operand; trailing zeroes do not count.
    func isEquivalent(to other: Self) -> Bool {
        let scale = min(normalized.scale, other.normalized.scale)
        return rounded(scale: scale) == other.rounded(scale: scale)
    }
}
