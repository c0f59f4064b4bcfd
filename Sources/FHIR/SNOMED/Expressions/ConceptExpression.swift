/// An attribute and its value, in an expression or in a concept's definition.
package struct Refinement: Hashable, Sendable {
    package enum Value: Hashable, Sendable {
        case plain(Attribute.Value)
        /// This is never just one concept.
        case nested(ConceptExpression)
    }

    package let type: Concept
    /// Attributes in group 0 are not grouped.
    package var group: Int
    package var value: Value
}

extension Refinement.Value {
    init(_ expression: ConceptExpression) {
        self = expression.concept.map { .plain(.concept($0)) } ?? .nested(expression)
    }

    /// This is nil for a concrete value.
    package var expression: ConceptExpression? {
        switch self {
        case .nested(let expression): expression
        case .plain(.concept(let concept)): ConceptExpression(concept)
        case .plain: nil
        }
    }

    /// Writes the value as `ConceptExpression.text` does, without brackets around it.
    package func text(in edition: Edition, term: ((Concept) -> String?)? = nil) -> String {
        switch self {
        case .nested(let expression): return expression.text(in: edition, term: term)
        case .plain(.concept(let concept)):
            return edition.code(of: concept) + (term?(concept).map { "|\($0)|" } ?? "")
        case .plain(.number(let digits)): return "#" + digits
        case .plain(.boolean(let flag)): return String(flag)
        case .plain(.string(let text)):
            let escaped: [UInt8] = text.utf8.flatMap {
                "\"\\".utf8.contains($0) ? [0x5C, $0] : [$0]
            }
            return "\"" + String(decoding: escaped, as: UTF8.self) + "\""
        }
    }
}

extension ArraySlice<Refinement> {
    /// Splits attributes that are in the order of their groups. Each ungrouped one stands alone.
    var groups: [ArraySlice<Refinement>] {
        var groups: [ArraySlice<Refinement>] = []
        var rest: ArraySlice<Refinement> = self
        while let first = rest.first {
            let count: Int = first.group == 0 ? 1 : rest.prefix { $0.group == first.group }.count
            groups.append(rest.prefix(count))
            rest = rest.dropFirst(count)
        }
        return groups
    }
}

/// A post-coordinated expression (Compositional Grammar 2.4) over the concepts of one edition.
package struct ConceptExpression: Hashable, Sendable {
    /// Longer text is refused before it is read.
    package static let bytesMax: Int = 16 << 10

    /// True after `<<<`: the meaning is some subtype of the rest of the expression.
    var isSubtype: Bool = false
    package var focus: [Concept]
    /// These are in the order of their groups.
    package var attributes: [Refinement] = []

    package init(_ concept: Concept) { focus = [concept] }

    /// Parses an expression and looks up its concepts. It does not check the concept model.
    package init(_ text: String, in edition: Edition) throws(LanguageError) {
        var scanner: LanguageScanner = try LanguageScanner(text, bytesMax: Self.bytesMax)
        let isSubtype: Bool = !scanner.take("===") && scanner.take("<<<")
        try self.init(from: &scanner, edition)
        self.isSubtype = isSubtype
        try scanner.expectEnd()
    }

    private init(from scanner: inout LanguageScanner, _ edition: Edition) throws(LanguageError) {
        focus = []
        repeat {
            focus.append(try edition.knownConcept(scanner.identifier()))
        } while scanner.take("+")
        guard scanner.take(":") else { return }
        // The comma before a group is optional, and ungrouped attributes come before all groups.
        var group: Int = 0
        repeat {
            guard group > 0 || scanner.sees("{") else {
                try readAttribute(from: &scanner, edition, group: 0)
                continue
            }
            try scanner.expect("{")
            group += 1
            repeat {
                try readAttribute(from: &scanner, edition, group: group)
            } while scanner.take(",")
            try scanner.expect("}")
        } while scanner.take(",") || scanner.sees("{")
    }

    private mutating func readAttribute(
        from scanner: inout LanguageScanner, _ edition: Edition, group: Int
    ) throws(LanguageError) {
        let type: Concept = try edition.knownConcept(scanner.identifier())
        try scanner.expect("=")
        let value: Refinement.Value
        if scanner.take("(") {
            try scanner.descend()
            value = Refinement.Value(try ConceptExpression(from: &scanner, edition))
            try scanner.expect(")")
            scanner.depth -= 1
        } else if scanner.sees("#") {
            value = .plain(.number(try scanner.number()))
        } else if scanner.sees("\"") {
            value = .plain(.string(try scanner.quoted()))
        } else if let flag = Bool(scanner.word) {
            scanner.advance(scanner.word.count)
            value = .plain(.boolean(flag))
        } else {
            value = .plain(.concept(try edition.knownConcept(scanner.identifier())))
        }
        attributes.append(Refinement(type: type, group: group, value: value))
    }

    /// The concept, if the expression is nothing more.
    package var concept: Concept? {
        focus.count == 1 && attributes.isEmpty && !isSubtype ? focus[0] : nil
    }

    /// Writes the expression without spaces, in the order in which it was written.
    ///
    /// - Parameter term: Gives the term that follows each identifier.
    package func text(in edition: Edition, term: ((Concept) -> String?)? = nil) -> String {
        func text(_ value: Refinement.Value) -> String {
            if case .nested = value { return "(\(value.text(in: edition, term: term)))" }
            return value.text(in: edition, term: term)
        }
        let groups: [String] = attributes[...].groups.map { (group) -> String in
            let pairs: [String] = group.map {
                text(.plain(.concept($0.type))) + "=" + text($0.value)
            }
            return group.first?.group == 0 ? pairs[0] : "{\(pairs.joined(separator: ","))}"
        }
        let concepts: String = focus.map { text(.plain(.concept($0))) }.joined(separator: "+")
        return (isSubtype ? "<<<" : "") + concepts + (groups.isEmpty ? "" : ":")
            + groups.joined(separator: ",")
    }
}
