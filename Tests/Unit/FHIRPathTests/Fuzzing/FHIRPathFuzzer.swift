import FHIRPath
import JSON

/// Fuzz targets for the expression, pattern, unit, number and date parsers and for the evaluator.
/// No input may trap, and the properties below must hold.
struct FHIRPathFuzzer {
    struct Failure: Error {
        var property: String
    }

    private var rest: ArraySlice<UInt8>

    /// The first byte selects the target. Returns whether an expression produced a result.
    static func run(_ bytes: [UInt8]) throws -> Bool {
        var fuzzer = Self(rest: bytes.dropFirst())
        let raw = String(decoding: bytes.dropFirst(), as: UTF8.self)
        switch (bytes.first ?? 0) % 4 {
        case 0:
            try parseValues(raw)
            try parseValues(fuzzer.soup(valuePieces))
            return try evaluate(raw)
        case 1:
            let pattern = fuzzer.soup(patternPieces)
            return try evaluate("'ab ba1'.replaceMatches('\(pattern)', '$0')")
        default: return try evaluate(fuzzer.expression(depth: 3))
        }
    }

    private static func parseValues(_ text: String) throws {
        _ = UCUMUnit(text)?.canonicalValue(ExactDecimal(1))
        if let number = ExactDecimal(text), let again = ExactDecimal(number.description),
            again != number
        {
            throw Failure(property: "a decimal survives printing: \(text)")
        }
        for kind in [Temporal.Kind.date, .dateTime, .time] {
            guard let value = Temporal(text, as: kind) else { continue }
            guard Temporal(value.description, as: kind)?.compare(value) == 0 else {
                throw Failure(property: "a date or time survives printing: \(text)")
            }
        }
    }

    private static func evaluate(_ text: String) throws -> Bool {
        var environment = FHIRPathEnvironment()
        environment.stepLimit = 20_000
        guard let expression = try? FHIRPathExpression(text) else { return false }
        try? expression.check(against: patient.type)
        guard let items = try? expression.evaluate(on: patient, in: environment) else {
            return false
        }
        let wrapped = try? FHIRPathExpression("select(\(text)\n)").evaluate(on: patient)
        guard wrapped == nil || wrapped?.map(\.json) == items.map(\.json) else {
            throw Failure(property: "select() on one item changes nothing: \(text)")
        }
        return !items.isEmpty
    }

    private mutating func pick(_ choices: [String]) -> String {
        choices[Int(rest.popFirst() ?? 0) % choices.count]
    }

    private mutating func soup(_ pieces: [String]) -> String {
        (0...(rest.popFirst() ?? 0) % 8).map { _ in pick(pieces) }.joined()
    }

    private mutating func expression(depth: Int) -> String {
        guard depth > 0 else { return pick(Self.terms) }
        switch (rest.popFirst() ?? 0) % 4 {
        case 0: return pick(Self.terms)
        case 1:
            return "(\(expression(depth: depth - 1)) \(pick(Self.operators)) "
                + "\(expression(depth: depth - 1)))"
        default:
            let parts = pick(Self.calls).split(separator: "_")
            return parts.dropFirst().reduce("\(expression(depth: depth - 1)).\(parts[0])") {
                $0 + expression(depth: depth - 1) + $1
            }
        }
    }

    private static func words(_ text: String) -> [String] {
        text.split(whereSeparator: \.isWhitespace).map(String.init)
    }

    private static let patient = FHIRNode(resource: [
        "resourceType": "Patient", "birthDate": "1984-01", "_active": ["id": "a"],
        "name": [["given": ["Ada", .null]], ["family": 7]],
        "extension": [["valueDecimal": .number("1e999")], ["valueQuantity": ["unit": "g"]]],
    ])!

    private static let terms = words(
        """
        {} true 0 1 (-1) 2147483647 (-2147483648) 0.5 0.00000000000000000000000000000000000001
        999999999999999999999999999999999999.9 '' 'a' 'é' '#' '1' @0001 @9999-12-31T23:59:60.999-14:00
        @T00 @2024-02-29 1'mg' 0'Cel' 3'[degF]' 2years 99999999999999'ms'
        (-9999999days) name name.given birthDate active extension.value extension[0].value $this
        """)
    private static let operators = words(
        "+ - * / div mod & | = != ~ < >= in contains and xor implies")
    private static let calls = words(
        """
        where(_) select(_) repeat(_) aggregate($total+_,_) iif(_,_) skip(_) take(_) intersect(_)
        substring(_,_) replace(_,_) indexOf(_) split(_) join(_) matches(_) power(_) log(_) round(_)
        toQuantity(_) extension(_) toString() toInteger() toDecimal() toDate() toQuantity() abs()
        sqrt() exp() ln() floor() ceiling() descendants() distinct() type() resolve() getValue()
        """)
    private static let patternPieces = words(
        #"a b . ( ) (?: (?i) (?<n> [ [^ ] - | * + ? {2} {0,3} { ^ $ \\ \\b \\d \\x \\p{L}"#)
    private static let valuePieces = words(
        "2024 -02 -29 T 10 :30 .5 Z +01:00 - e 9 999 m k g / . ( ) { } [ ] 10* Cel [in_i]")
}
