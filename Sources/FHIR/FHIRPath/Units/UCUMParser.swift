/// The grammar of UCUM §§3-10: products, quotients, powers, prefixes and annotations.
struct UCUMParser {
    struct Atom: Sendable {
        var unit: UCUMUnit
        var takesPrefix: Bool
    }

    private var scanner: ByteScanner
    private let atoms: [String: Atom]

    static func parse(_ code: String, atoms: [String: Atom]) -> UCUMUnit? {
        if let atom = atoms[code] { return atom.unit }
        guard code.utf8.count <= UCUMUnit.codeBytesMax,
            code.utf8.allSatisfy({ (33...126).contains($0) })
        else { return nil }
        var parser = UCUMParser(scanner: ByteScanner(code), atoms: atoms)
        let unit = parser.term(depth: 0)
        return parser.scanner.isAtEnd ? unit : nil
    }

    /// `.` and `/` have the same precedence and associate to the left.
    private mutating func term(depth: Int) -> UCUMUnit? {
        guard depth <= UCUMUnit.nestingMax else { return nil }
        var result = scanner.sees("/") ? UCUMUnit() : component(depth: depth)
        while let left = result, scanner.sees(".") || scanner.sees("/") {
            let power = scanner.sees("/") ? -1 : 1
            scanner.position += 1
            result = component(depth: depth).flatMap { left.multiplied(by: $0, power: power) }
        }
        return result
    }

    private mutating func component(depth: Int) -> UCUMUnit? {
        var unit: UCUMUnit? = UCUMUnit()
        if scanner.take("(") {
            unit = term(depth: depth + 1)
            guard scanner.take(")") else { return nil }
        } else if !scanner.sees("{") {
            unit = symbolWithPower()
        }
        if scanner.take("{") {
            scanner.skip { $0 != UInt8(ascii: "}") && $0 != UInt8(ascii: "{") }
            guard scanner.take("}") else { return nil }
        }
        return unit
    }

    private mutating func symbolWithPower() -> UCUMUnit? {
        let start = scanner.position
        while !scanner.isAtEnd, !"./(){}+-".utf8.contains(scanner.peek()), !scanner.peek().isDigit {
            if scanner.take("[") {
                scanner.skip { $0 != UInt8(ascii: "]") }
                guard scanner.take("]") else { return nil }
            } else {
                scanner.position += 1
            }
        }
        var symbol = scanner.text(from: start)
        if symbol.isEmpty {
            scanner.skip(while: \.isDigit)
            guard scanner.take("*") || scanner.take("^") else {
                var unit = UCUMUnit()
                guard let factor = ExactDecimal(scanner.text(from: start)), !factor.isZero else {
                    return nil
                }
                unit.numerator = factor
                return unit
            }
            symbol = scanner.text(from: start)
        }
        guard let unit = prefixed(symbol) else { return nil }
        let powerStart = scanner.position
        _ = scanner.take("+") || scanner.take("-")
        scanner.skip(while: \.isDigit)
        if scanner.position == powerStart { return unit }
        guard let power = Int(scanner.text(from: powerStart)), power.magnitude <= UCUMUnit.powerMax
        else { return nil }
        return UCUMUnit().multiplied(by: unit, power: power)
    }

    private func prefixed(_ symbol: String) -> UCUMUnit? {
        if let atom = atoms[symbol] { return atom.unit }
        for length in 1...2 {
            guard let factor = UCUMTable.prefixes[String(symbol.prefix(length))],
                let atom = atoms[String(symbol.dropFirst(length))], atom.takesPrefix,
                let numerator = atom.unit.numerator.multiplied(by: factor)
            else { continue }
            var unit = atom.unit
            unit.numerator = numerator
            unit.offset = unit.offset?.divided(by: factor)
            return unit
        }
        return nil
    }
}
