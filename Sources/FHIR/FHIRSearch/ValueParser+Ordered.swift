import FHIRCore
import FHIRPath
import Primitives

/// R4 "Search", "Prefixes".
enum Prefix: String {
    case eq, ne, gt, lt, ge, le, sa, eb, ap

    static func split(_ text: String) -> (Prefix, Substring) {
        Prefix(rawValue: String(text.prefix(2))).map { ($0, text.dropFirst(2)) } ?? (.eq, text[...])
    }
}

/// A comparison with the span of time that a search names.
struct DateTest {
    var prefix: Prefix
    var span: TimeSpan
    /// False if the index has terms of another time zone, which only narrow the candidates.
    var trustsTerms: Bool

    func matches(_ value: TimeSpan) -> Bool {
        let isWithin = span.lower <= value.lower && value.upper <= span.upper
        return switch prefix {
        case .eq: isWithin
        case .ne: !isWithin
        case .gt: value.upper > span.upper
        case .lt: value.lower < span.lower
        // R4's wording would miss a period on its first and last days. HAPI and Microsoft's server
        // also count any overlap.
        case .ge: value.upper > span.lower
        case .le: value.lower < span.upper
        case .sa: value.lower >= span.upper
        case .eb: value.upper <= span.lower
        case .ap: value.lower < span.upper && value.upper > span.lower
        }
    }

    /// Where a matching value of at most this length can start.
    func starts(lengthMax: Int64) -> ClosedRange<Int64> {
        let (earliest, overflows) = span.lower.subtractingReportingOverflow(lengthMax)
        let reaching = overflows || lengthMax == .max ? .min : earliest
        return switch prefix {
        case .eq: span.lower...span.upper
        case .ne: .min ... .max
        case .gt, .ge: reaching ... .max
        case .lt, .eb: .min...span.lower
        case .le: .min...span.upper
        case .sa: span.upper ... .max
        case .ap: reaching...span.upper
        }
    }

    func test(_ id: Bytes) -> ValueTest {
        ValueTest(
            matches: { if case .date(let value) = $0 { matches(value) } else { false } },
            filters: Term.dateTags.map { tag, lengthMax in
                let starts = starts(lengthMax: lengthMax)
                guard trustsTerms else {
                    let margin = LocalZone.differenceMax
                    return TermFilter.between(
                        Term.make(id, tag),
                        Term.bytes(max(starts.lowerBound, .min + margin) - margin),
                        Term.bytes(min(starts.upperBound, .max - margin) + margin))
                }
                var filter = TermFilter.between(
                    Term.make(id, tag), Term.bytes(starts.lowerBound), Term.bytes(starts.upperBound)
                )
                filter.accepts = { matches(Term.timeSpan(of: $0)) }
                filter.isExact = true
                return filter
            })
    }
}

/// A comparison with a number. For `eq`, `ne` and `ap` it stands for the range from `low` to `high`.
private struct NumberTest {
    var prefix: Prefix
    var low: ExactDecimal
    var high: ExactDecimal

    func matches(_ value: NumberSpan) -> Bool {
        let isWithin = value.low.map { $0 >= low } == true && value.high.map { $0 < high } == true
        return switch prefix {
        case .eq: isWithin
        case .ne: !isWithin
        case .gt: value.high.map { $0 > high } ?? true
        case .ge: value.reaches(upTo: high)
        case .lt: value.low.map { $0 < low } ?? true
        case .le: value.reaches(downTo: low)
        case .sa: !value.reaches(downTo: high)
        case .eb: !value.reaches(upTo: low)
        case .ap: value.reaches(downTo: high) && value.reaches(upTo: low)
        }
    }

    /// The single numbers that can match, and every range.
    ///
    /// - Parameter convert: to the unit of the terms; nil leaves that end open.
    func filters(_ id: Bytes, _ terms: Bytes, _ convert: (ExactDecimal) -> ExactDecimal?)
        -> [TermFilter]
    {
        // A conversion rounds, so the bounds get a margin.
        func bound(_ value: ExactDecimal, _ direction: Double, isOpen: Bool) -> Bytes {
            guard !isOpen, let number = convert(value)?.approximation, number.isFinite else {
                return Term.bytes(direction * .infinity)
            }
            return Term.bytes(number + direction * abs(number) * 1e-12)
        }
        return [
            .between(
                terms, bound(low, -1, isOpen: [.ne, .lt, .le, .eb].contains(prefix)),
                bound(high, 1, isOpen: [.ne, .gt, .ge, .sa].contains(prefix))),
            .exact(Term.make(id, .numberRange), isExact: false),
        ]
    }
}

extension ValueParser {
    func date(_ text: String) throws(SearchError) -> DateTest {
        let (prefix, rest) = Prefix.split(SearchValue.unescape(text))
        // A time zone's + that was not escaped in the URL has become a space.
        guard let interval = DateInterval(rest.replacing(" ", with: "+"), form: .search, zone: zone)
        else {
            throw invalid("not a date such as 2024, 2024-03-01 or ge2024-03-01T09:30:00Z")
        }
        // For `ap`, R4 recommends 10% of the gap between now and the date.
        let margin = prefix == .ap ? abs(now - interval.lower) / 10 : 0
        return DateTest(
            prefix: prefix,
            span: TimeSpan(lower: interval.lower - margin, upper: interval.upper + margin),
            trustsTerms: hasLocalDateTerms)
    }

    private func numberTest(_ text: String) throws(SearchError) -> NumberTest {
        let (prefix, rest) = Prefix.split(text)
        let notANumber = invalid("not a number such as 5.4, gt100 or 1e2")
        guard let value = ExactDecimal(rest.replacing(" ", with: "+")) else { throw notANumber }
        guard [.eq, .ne, .ap].contains(prefix) else {
            return NumberTest(prefix: prefix, low: value, high: value)
        }
        // Half a unit of the last digit; for `ap`, 10% of the value if that is more.
        // R4's table gives 1e2 the range from 95 to 105, as if it had two digits.
        let hasOneDigit = value.magnitude < 10 && rest.contains { $0 == "e" || $0 == "E" }
        var margin = ExactDecimal(
            negative: false, magnitude: 5, exponent: value.exponent - (hasOneDigit ? 2 : 1))
        if prefix == .ap,
            let tenth = ExactDecimal(
                negative: false, magnitude: value.magnitude, exponent: value.exponent - 1)
        {
            margin = max(margin ?? tenth, tenth)
        }
        guard let margin, let low = value.subtracting(margin), let high = value.adding(margin)
        else { throw notANumber }
        return NumberTest(prefix: prefix, low: low, high: high)
    }

    func number(_ text: String) throws(SearchError) -> ValueTest {
        let test = try numberTest(text)
        return ValueTest(
            matches: { if case .number(let value) = $0 { test.matches(value) } else { false } },
            filters: test.filters(id, Term.make(id, .number)) { $0 })
    }

    /// `5.4`, `5.4||mg` or `5.4|system|code`. UCUM quantities are converted to the unit that was asked for.
    func quantity(_ text: String) throws(SearchError) -> ValueTest {
        let parts = parts(text)
        guard parts.count == 1 || parts.count == 3 else {
            throw invalid("a quantity is number or number|system|code")
        }
        let test = try numberTest(parts[0])
        let (system, code) = parts.count == 3 ? (parts[1], parts[2]) : ("", "")
        let ucum = QuantityUnit(system: system, code: code).ucum
        return ValueTest(
            matches: { value in
                guard case .quantity(let span, let unit) = value,
                    system.isEmpty || system == unit.system
                else { return false }
                if code.isEmpty || code == unit.code || system.isEmpty && code == unit.text {
                    return test.matches(span)
                }
                guard let ucum, let from = unit.ucum else { return false }
                let converted = NumberSpan(
                    low: span.low.flatMap { from.convert($0, to: ucum) },
                    high: span.high.flatMap { from.convert($0, to: ucum) },
                    excludesEnds: span.excludesEnds)
                return (converted.low == nil) == (span.low == nil)
                    && (converted.high == nil) == (span.high == nil)
                    && test.matches(converted)
            },
            filters: ucum.map { test.filters(id, Term.canonical(id, $0), $0.canonicalValue) }
                ?? test.filters(id, Term.make(id, .number)) { $0 })
    }

    private static let earthRadiusKilometres = 6371.0088
    private static let nearKilometresDefault = 10.0

    /// `latitude|longitude|distance|unit`, on a sphere.
    func near(_ text: String) throws(SearchError) -> ValueTest {
        let parts = parts(text) + ["", ""]
        guard (4...6).contains(parts.count), let latitude = Double(parts[0]),
            let longitude = Double(parts[1]),
            abs(latitude) <= 90, abs(longitude) <= 180
        else { throw invalid("it takes latitude|longitude|distance|unit, in degrees") }
        var kilometres = Self.nearKilometresDefault
        if !parts[2].isEmpty {
            guard let distance = ExactDecimal(parts[2]), !distance.isNegative,
                let km = UCUMUnit("km"),
                let converted = (parts[3].isEmpty ? km : UCUMUnit(parts[3]))?.convert(
                    distance, to: km)
            else {
                throw invalid(
                    "the distance needs a number and a UCUM unit of length, such as km or [mi_i]")
            }
            kilometres = converted.approximation
        }
        let degrees = min(kilometres / Self.earthRadiusKilometres * 180 / .pi, 180) + 1e-9
        return ValueTest(
            matches: {
                guard case .position(let foundLatitude, let foundLongitude) = $0,
                    abs(foundLatitude) <= 90,
                    abs(foundLongitude) <= 180
                else { return false }
                // The haversine formula.
                let cosines = Self.cosine(latitude) * Self.cosine(foundLatitude)
                return Self.haversine(foundLatitude - latitude) + cosines
                    * Self.haversine(foundLongitude - longitude)
                    <= Self.haversine(degrees)
            },
            filters: [
                .between(
                    Term.make(id, .latitude), Term.bytes(latitude - degrees),
                    Term.bytes(latitude + degrees))
            ])
    }

    private static func cosine(_ degrees: Double) -> Double { 1 - 2 * haversine(degrees) }

    /// sin²(x/2), by the sine's power series: the pure ring has no maths library.
    private static func haversine(_ degrees: Double) -> Double {
        let x = degrees * .pi / 360
        var (sine, term) = (x, x)
        for n in stride(from: 2.0, through: 30, by: 2) {
            term *= -x * x / (n * (n + 1))
            sine += term
        }
        return sine * sine
    }
}
