extension ConstraintSyntax {
    /// Longer text is refused before it is read.
    package static let bytesMax: Int = 256 << 10

    /// Parses the brief or the long syntax of ECL 2.2.
    package init(parsing text: String) throws(LanguageError) {
        var parser = ConstraintParser(scanner: try LanguageScanner(text, bytesMax: Self.bytesMax))
        self = try parser.constraint()
        try parser.scanner.expectEnd()
    }
}

/// A recursive descent parser. Its methods are named after the rules of ECL's ABNF.
struct ConstraintParser {
    typealias Syntax = ConstraintSyntax

    var scanner: LanguageScanner
    /// Each dot nests all that precedes it, so the limit on brackets does not bound their depth.
    var dotCount: Int = 0

    /// A longer symbol comes before its prefixes.
    private static let relations: [(symbol: String, keyword: String)] = [
        ("<<!", "childorselfof"), ("<<", "descendantorselfof"), ("<!", "childof"),
        ("<", "descendantof"), (">>!", "parentorselfof"), (">>", "ancestororselfof"),
        (">!", "parentof"), (">", "ancestorof"),
    ]

    mutating func constraint() throws(LanguageError) -> Syntax {
        var result: Syntax = try subConstraint()
        if scanner.take(":") { return .all([result, try refinement(inGroup: false)]) }
        if scanner.sees(".") {
            while scanner.take(".") {
                dotCount += 1
                guard dotCount <= ConceptConstraint.keptSetsMax else {
                    throw scanner.error(
                        "More than \(ConceptConstraint.keptSetsMax) dotted attributes", .tooLarge)
                }
                result = .attribute(
                    1...Int.max, isReverse: true, name: try subConstraint(), .equal,
                    .concepts(result))
            }
        } else if scanner.take(keyword: "minus") {
            result = .minus(result, try subConstraint())
            try refuseOperator()
        } else {
            result = try chain(result) { parser throws(LanguageError) in try parser.subConstraint()
            }
        }
        guard !scanner.sees(":") else {
            throw scanner.error("Brackets must show which constraint is refined")
        }
        return result
    }

    /// Reads further operands that are all joined by AND, or all by OR.
    private mutating func chain(
        _ first: Syntax, next: (inout Self) throws(LanguageError) -> Syntax
    ) throws(LanguageError) -> Syntax {
        var operands: [Syntax] = [first]
        let isDisjunction: Bool = scanner.word == "or"
        while isDisjunction
            ? scanner.take(keyword: "or") : scanner.take(",") || scanner.take(keyword: "and")
        {
            operands.append(try next(&self))
        }
        try refuseOperator()
        return operands.count == 1 ? first : isDisjunction ? .either(operands) : .all(operands)
    }

    private func refuseOperator() throws(LanguageError) {
        if scanner.sees(",") || ["and", "or", "minus"].contains(scanner.word) {
            throw scanner.error("Brackets must show the order of AND, OR and MINUS")
        }
    }

    mutating func subConstraint() throws(LanguageError) -> Syntax {
        let applyOperator: (Syntax) -> Syntax = constraintOperator()
        var result: Syntax
        if scanner.take("^") || take(keyword: "memberof") {
            let fields: [String] = try fieldNames()
            result = .members(of: try focus(), fields: fields, try memberFilters())
        } else {
            result = try focus()
        }
        return try filtered(applyOperator(result))
    }

    private mutating func constraintOperator() -> (Syntax) -> Syntax {
        if scanner.take("!!>") || take(keyword: "top") { return Syntax.top }
        if scanner.take("!!<") || take(keyword: "bottom") { return Syntax.bottom }
        guard !scanner.peek().isDigit else { return { $0 } }
        for (symbol, keyword) in Self.relations where scanner.take(symbol) || take(keyword: keyword)
        {
            let relation = Syntax.Relation(
                isDownward: symbol.hasPrefix("<"), isDirect: symbol.hasSuffix("!"),
                includesSelf: symbol.hasPrefix("<<") || symbol.hasPrefix(">>"))
            return { .related(relation, to: $0) }
        }
        return { $0 }
    }

    private mutating func fieldNames() throws(LanguageError) -> [String] {
        guard scanner.take("[") else { return [] }
        var names: [String] = []
        if scanner.take("*") || scanner.take(keyword: "any") {
            names = ["*"]
        } else {
            repeat { names.append(try fieldName()) } while scanner.take(",")
        }
        try scanner.expect("]")
        return names
    }

    mutating func fieldName() throws(LanguageError) -> String {
        guard scanner.peek().isLetter else { throw scanner.error("Expected the name of a field") }
        return scanner.read(scanner.run(\.isLetter)).lowercased()
    }

    mutating func focus() throws(LanguageError) -> Syntax {
        if scanner.take("(") {
            try scanner.descend()
            let inner: Syntax = try constraint()
            try scanner.expect(")")
            scanner.depth -= 1
            return inner
        }
        if seesAlternateIdentifier { return try alternateIdentifier() }
        if scanner.take("*") || scanner.take(keyword: "any") { return .any }
        return .concept(try scanner.identifier())
    }

    // MARK: Alternate identifiers

    static func isInAlias(_ byte: UInt8) -> Bool {
        byte.isLetter || byte.isDigit || byte == UInt8(ascii: "-")
    }

    var seesAlternateIdentifier: Bool {
        let start: Int = scanner.sees("\"") ? 1 : 0
        return scanner.peek(start).isLetter
            && scanner.sees("#", ahead: start + scanner.run(ahead: start, Self.isInAlias))
    }

    /// Reads a keyword, unless it is the start of a scheme's alias.
    mutating func take(keyword: String) -> Bool {
        !seesAlternateIdentifier && scanner.take(keyword: keyword)
    }

    private mutating func alternateIdentifier() throws(LanguageError) -> Syntax {
        let length: Int = scanner.run { Self.isInAlias($0) || "#._".utf8.contains($0) }
        let text: String = length == 0 ? try scanner.quoted() : scanner.read(length)
        let parts: [Substring] = text.split(separator: "#", maxSplits: 1)
        guard parts.count == 2 else { throw scanner.error("Expected a code after '#'") }
        try scanner.skipTerm()
        return .alternateIdentifier(scheme: String(parts[0]), code: String(parts[1]))
    }

    // MARK: Refinements

    private mutating func refinement(inGroup: Bool) throws(LanguageError) -> Syntax {
        try scanner.descend()
        defer { scanner.depth -= 1 }
        return try chain(subRefinement(inGroup: inGroup)) { parser throws(LanguageError) in
            try parser.subRefinement(inGroup: inGroup)
        }
    }

    private mutating func subRefinement(inGroup: Bool) throws(LanguageError) -> Syntax {
        if scanner.sees("("), !bracketsHoldAttributeName {
            scanner.advance(1)
            let inner: Syntax = try refinement(inGroup: inGroup)
            try scanner.expect(")")
            return inner
        }
        let cardinality: ClosedRange<Int> = try cardinality()
        if !inGroup, scanner.take("{") {
            let inner: Syntax = try refinement(inGroup: true)
            try scanner.expect("}")
            return .group(cardinality, inner)
        }
        let isReverse: Bool = take(keyword: "r") || take(keyword: "reverseof")
        let name: Syntax = try subConstraint()
        let comparison: Syntax.Comparison = try comparison()
        return .attribute(
            cardinality, isReverse: isReverse, name: name, comparison, try value(after: comparison))
    }

    /// Looks past the matching bracket. To try both readings instead would take exponential time.
    private var bracketsHoldAttributeName: Bool {
        var ahead: LanguageScanner = scanner
        var open: Int = 0
        repeat {
            switch Unicode.Scalar(ahead.peek()) {
            case "|": guard (try? ahead.skipTerm()) != nil else { return false }
            case "\"": guard (try? ahead.quoted(wildcard: 0)) != nil else { return false }
            case "\0": return false
            case let next:
                guard !ahead.sees("/*") else { return false }
                open += next == "(" ? 1 : next == ")" ? -1 : 0
                ahead.advance(1)
            }
        } while open > 0
        return "=!<>{".utf8.contains(ahead.peek()) || ahead.word == "not"
    }

    private mutating func cardinality() throws(LanguageError) -> ClosedRange<Int> {
        guard scanner.take("[") else { return 1...Int.max }
        let range: ClosedRange<Int> = try scanner.cardinality()
        try scanner.expect("]")
        return range
    }
}

extension LanguageScanner {
    /// Reads a range such as `0..*`.
    mutating func cardinality() throws(LanguageError) -> ClosedRange<Int> {
        guard let least = Int(read(run(\.isDigit))), take("..") || take(keyword: "to"),
            let most = take("*") || take(keyword: "many") ? Int.max : Int(read(run(\.isDigit)))
        else { throw error("Expected a cardinality such as 0..1 or 1..*") }
        guard least <= most else { throw error("The minimum is above the maximum") }
        return least...most
    }
}
