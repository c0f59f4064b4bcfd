import JSON
import Primitives

/// The value of `_filter` (R4 "_filter Parameter"). `and` and `or` apply from left to right, with no precedence.
package indirect enum FilterExpression: Equatable, Sendable {
    package enum Operator: String, CaseIterable, Sendable {
        case eq, ne, co, sw, ew, gt, lt, ge, le, ap, sa, eb, pr, po, ss, sb, `in`, ni, re
    }

    package static let comparisonsMax = 100
    package static let depthMax = 16

    case comparison(path: String, Operator, value: String)
    case not(FilterExpression)
    case and([FilterExpression])
    case or([FilterExpression])

    package init(parsing text: String) throws(SearchError) {
        var parser = FilterParser(rest: Bytes(text.utf8)[...])
        self = try parser.expression(depth: 0)
        guard parser.rest.isEmpty else { throw parser.expected("'and' or 'or'") }
    }

    package var comparisons: [(path: String, value: String)] {
        switch self {
        case .comparison(let path, _, let value): [(path, value)]
        case .not(let inner): inner.comparisons
        case .and(let parts), .or(let parts): parts.flatMap(\.comparisons)
        }
    }

    /// The expressions that must all hold.
    var conjuncts: [FilterExpression] {
        if case .and(let parts) = self { parts.flatMap(\.conjuncts) } else { [self] }
    }
}

private struct FilterParser {
    var rest: ArraySlice<UInt8>
    var comparisons = 0

    func expected(_ what: String) -> SearchError {
        .invalid("_filter", "expected \(what) near byte \(rest.startIndex + 1)")
    }

    mutating func expression(depth: Int) throws(SearchError) -> FilterExpression {
        guard depth <= FilterExpression.depthMax else {
            throw SearchError(
                .tooCostly, "_filter may nest \(FilterExpression.depthMax) levels deep")
        }
        var left = try operand(depth: depth)
        while let next = peek(), next != UInt8(ascii: ")") {
            let joint = word(until: "()").lowercased()
            guard joint == "and" || joint == "or" else { throw expected("'and' or 'or'") }
            let right = try operand(depth: depth)
            switch (joint, left) {
            case ("and", .and(let parts)): left = .and(parts + [right])
            case ("or", .or(let parts)): left = .or(parts + [right])
            default: left = joint == "and" ? .and([left, right]) : .or([left, right])
            }
        }
        return left
    }

    private mutating func operand(depth: Int) throws(SearchError) -> FilterExpression {
        let path = word(until: "()")
        if path.isEmpty || path.lowercased() == "not" {
            guard take("(") else { throw expected(path.isEmpty ? "a parameter" : "'('") }
            let inner = try expression(depth: depth + 1)
            guard take(")") else { throw expected("')'") }
            return path.isEmpty ? inner : .not(inner)
        }
        guard !path.contains("[") else {
            throw SearchError(
                .unsupported, "_filter does not support a filter in brackets within a path")
        }
        comparisons += 1
        guard comparisons <= FilterExpression.comparisonsMax else {
            throw SearchError(
                .tooCostly, "_filter may have \(FilterExpression.comparisonsMax) comparisons")
        }
        guard let comparing = FilterExpression.Operator(rawValue: word(until: "()").lowercased())
        else {
            throw expected("an operator such as eq")
        }
        return .comparison(path: path, comparing, value: try value())
    }

    private mutating func value() throws(SearchError) -> String {
        // Quotes that became part of the value would silently match nothing.
        guard peek() != UInt8(ascii: "'") else { throw expected("double quotes") }
        let isQuoted = peek() == UInt8(ascii: "\"")
        let text = try isQuoted ? string() : word(until: ")")
        guard isQuoted || !text.contains(",") else {
            throw expected("'or' between values, or double quotes around a comma,")
        }
        guard !text.isEmpty, !text.utf8.contains(0) else { throw expected("a value") }
        return text
    }

    private mutating func string() throws(SearchError) -> String {
        var end = rest.startIndex + 1
        while end < rest.endIndex, rest[end] != UInt8(ascii: "\"") {
            end += rest[end] == UInt8(ascii: "\\") ? 2 : 1
        }
        guard end < rest.endIndex, let text = try? JSONParser.parse(rest[...end]).string else {
            throw expected("a JSON string")
        }
        rest = rest[(end + 1)...]
        return text
    }

    private static func isSpace(_ byte: UInt8) -> Bool { " \t\r\n".utf8.contains(byte) }

    private mutating func peek() -> UInt8? {
        rest = rest.drop(while: Self.isSpace)
        return rest.first
    }

    private mutating func take(_ symbol: Unicode.Scalar) -> Bool {
        guard peek() == UInt8(ascii: symbol) else { return false }
        rest = rest.dropFirst()
        return true
    }

    private mutating func word(until ends: String) -> String {
        _ = peek()
        let bytes: ArraySlice<UInt8> = rest.prefix { !Self.isSpace($0) && !ends.utf8.contains($0) }
        rest = rest.dropFirst(bytes.count)
        return String(decoding: bytes, as: UTF8.self)
    }
}
