import FHIRPath
import Synchronization

/// A value that a search parameter finds in a resource.
enum ElementValue {
    case string(String)
    /// A string that is a name or a part of an address.
    case name(String)
    /// The system is empty if there is none.
    case token(system: String, code: String)
    /// A display or text beside a code or a reference, for `:text`.
    case text(String)
    /// An identifier with one coding of its type, for `:of-type`.
    case typedIdentifier(system: String, code: String, value: String)
    case reference(LocalReference)
    /// An absolute reference, a canonical or a URI.
    case url(String, version: String?)
    /// `Reference.identifier`.
    case identifier(system: String, value: String)
    /// `Reference.identifier`, if it stands for a Patient. `url` is the absolute reference beside it.
    case nhsNumber(String, url: String?)
    /// A contained resource that a reference names, or the first entry of a Bundle.
    case embedded(FHIRNode)
    case date(TimeSpan)
    indirect case number(NumberSpan)
    indirect case quantity(NumberSpan, QuantityUnit)
    case position(latitude: Double, longitude: Double)
    /// The values of each component within one element.
    case composite([[ElementValue]])

    var string: String? {
        switch self {
        case .string(let text), .name(let text): text
        default: nil
        }
    }
}

struct LocalReference: Hashable {
    var type: String
    var id: String
    var version: String?

    var key: [UInt8] { Array("\(type)/\(id)".utf8) }
}

/// Half-open, in microseconds since 1970. An open end is `.min` or `.max`.
struct TimeSpan: Hashable {
    var lower: Int64
    var upper: Int64
}

/// An end that is nil is unbounded. A single number has equal ends.
struct NumberSpan {
    var low: ExactDecimal?
    var high: ExactDecimal?
    /// The ends are not part of the span, as in ">60".
    var excludesEnds = false

    var point: ExactDecimal? { low == high ? low : nil }

    /// Whether the span has a number that is at least this one.
    func reaches(upTo number: ExactDecimal) -> Bool {
        high.map { excludesEnds ? $0 > number : $0 >= number } ?? true
    }

    /// Whether the span has a number that is at most this one.
    func reaches(downTo number: ExactDecimal) -> Bool {
        low.map { excludesEnds ? $0 < number : $0 <= number } ?? true
    }
}

struct QuantityUnit {
    static let ucumSystem = "http://unitsofmeasure.org"

    var system: String?
    var code: String?
    var text: String?

    /// Clients choose the codes, so there is a limit. At the limit `parsed` starts empty again.
    private static let parsedMax = 1_024
    /// Only valid ASCII codes. Swift takes some other strings, such as the Kelvin sign, for equal to these.
    private static let parsed = Mutex<[String: UCUMUnit]>([:])

    var ucum: UCUMUnit? {
        guard system == Self.ucumSystem, let code else { return nil }
        guard code.utf8.allSatisfy({ $0 < 0x80 }) else { return UCUMUnit(code) }
        if let known = Self.parsed.withLock({ $0[code] }) { return known }
        guard let unit = UCUMUnit(code) else { return nil }
        Self.parsed.withLock {
            if $0.count >= Self.parsedMax { $0.removeAll() }
            $0[code] = unit
        }
        return unit
    }
}
