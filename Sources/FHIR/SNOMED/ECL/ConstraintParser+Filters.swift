/// Comparisons, filters and history supplements.
extension ConstraintParser {
    private static let descriptionFields: Set<String> = [
        "term", "language", "type", "typeid", "dialect", "dialectid", "id", "moduleid",
        "effectivetime", "active",
    ]
    private static let conceptFields: Set<String> = [
        "definitionstatus", "definitionstatusid", "moduleid", "effectivetime", "active",
    ]

    private enum Subject { case concept, description, member, history }

    /// Reads the concept and description filters and the history supplement that follow `base`.
    mutating func filtered(_ base: Syntax) throws(LanguageError) -> Syntax {
        var conditions: [Syntax] = [base]
        var result: Syntax { conditions.count == 1 ? base : .all(conditions) }
        while let subject = openFilters() {
            switch subject {
            case .concept: conditions += try filters(subject).map(Syntax.conceptFilter)
            case .description: conditions.append(.descriptionFilters(try filters(subject)))
            case .member: throw scanner.error("A member filter must directly follow a memberOf")
            case .history: return .history(of: result, associations: try associations())
            }
        }
        return result
    }

    mutating func memberFilters() throws(LanguageError) -> [Syntax.Filter] {
        var all: [Syntax.Filter] = []
        var ahead: Self = self
        while ahead.openFilters() == .member {
            all += try ahead.filters(.member)
            self = ahead
        }
        return all
    }

    /// Reads `{{` and the letter after it, which needs no space before the name of a field.
    private mutating func openFilters() -> Subject? {
        guard scanner.take("{{") else { return nil }
        if scanner.take("+") { return .history }
        let word: String = scanner.word
        guard !Self.descriptionFields.contains(word),
            let subject: Subject = ["c": .concept, "d": .description, "m": .member][word.prefix(1)]
        else { return .description }
        scanner.advance(1)
        return subject
    }

    private mutating func filters(_ subject: Subject) throws(LanguageError) -> [Syntax.Filter] {
        try scanner.descend()
        var filters: [Syntax.Filter] = []
        repeat { filters.append(try filter(subject)) } while scanner.take(",")
        try scanner.expect("}}")
        scanner.depth -= 1
        return filters
    }

    private mutating func filter(_ subject: Subject) throws(LanguageError) -> Syntax.Filter {
        let known: Set<String> = subject == .concept ? Self.conceptFields : Self.descriptionFields
        guard subject == .member || known.contains(scanner.word) else {
            throw scanner.error("Expected one of the \(subject) filters \(known.sorted())")
        }
        let field: String = try fieldName()
        let comparison: Syntax.Comparison = try comparison()
        let isCommon: Bool = ["moduleid", "effectivetime", "active"].contains(field)
        if field == "effectivetime" || !isCommon && subject == .member {
            let isDate: Bool = isCommon || comparison.isOrdering && !scanner.sees("#")
            let value: Syntax.Value =
                isDate ? .dates(try list(Self.date)) : try value(after: comparison)
            return Syntax.Filter(field: field, comparison: comparison, value: value)
        }
        guard !comparison.isOrdering else { throw scanner.error("'\(field)' takes only = and !=") }
        let isKeyword: Bool = ["type", "dialect", "definitionstatus"].contains(field)
        return Syntax.Filter(
            field: isKeyword ? field + "id" : field, comparison: comparison,
            value: try value(of: field))
    }

    private mutating func value(of field: String) throws(LanguageError) -> Syntax.Value {
        switch field {
        case "term": return .terms(try list(Self.searchTerm))
        case "id":
            return .identifiers(try list { p throws(LanguageError) in try p.scanner.identifier() })
        case "type", "definitionstatus":
            let table: [String: UInt64] = field == "type" ? Keywords.types : Keywords.statuses
            return .identifiers(try list { p throws(LanguageError) in try p.keyword(of: table) })
        case "language":
            return .languages(
                try list { parser throws(LanguageError) in
                    if parser.scanner.word.count == 2 { return try parser.fieldName() }
                    throw parser.scanner.error("Expected a language code of two letters")
                })
        case "active":
            if scanner.take("1") || scanner.take(keyword: "true") { return .booleans([true]) }
            if scanner.take("0") || scanner.take(keyword: "false") { return .booleans([false]) }
            guard scanner.take("*") || scanner.take("\"*\"") || scanner.take(keyword: "any") else {
                throw scanner.error("Expected true, false, 1, 0 or *")
            }
            return .booleans([true, false])
        case "dialect", "dialectid": return .dialects(try dialects(byAlias: field == "dialect"))
        default:
            guard seesListOfConcepts else { return .concepts(try subConstraint()) }
            return .concepts(.either(try list { p throws(LanguageError) in try p.focus() }))
        }
    }

    /// Tells `(A B)` and `(A (prefer))` from a constraint in brackets.
    private var seesListOfConcepts: Bool {
        var ahead: LanguageScanner = scanner
        return ahead.take("(") && ahead.peek().isDigit && (try? ahead.identifier()) != nil
            && (ahead.peek().isDigit || ahead.sees("("))
    }

    /// Reads one item, or several in brackets.
    private mutating func list<Item>(
        _ item: (inout Self) throws(LanguageError) -> Item
    ) throws(LanguageError) -> [Item] {
        guard scanner.take("(") else { return [try item(&self)] }
        var items: [Item] = []
        repeat { items.append(try item(&self)) } while !scanner.take(")")
        return items
    }

    private mutating func keyword(of table: [String: UInt64]) throws(LanguageError) -> UInt64 {
        let length: Int = scanner.run(Self.isInAlias)
        guard let id = table[scanner.text(length).lowercased()] else {
            throw scanner.error("Expected one of \(table.keys.sorted().joined(separator: ", "))")
        }
        scanner.advance(length)
        return id
    }

    // MARK: Values

    mutating func comparison() throws(LanguageError) -> Syntax.Comparison {
        if scanner.take("<>") { return .notEqual }
        if scanner.take(keyword: "not") {
            try scanner.expect("=")
            return .notEqual
        }
        for each in Syntax.Comparison.allCases where scanner.take(each.rawValue) { return each }
        throw scanner.error("Expected a comparison such as = or !=")
    }

    /// Reads the value of an attribute, or of a reference set's own field.
    mutating func value(after comparison: Syntax.Comparison) throws(LanguageError) -> Syntax.Value {
        if comparison.isOrdering || scanner.sees("#") {
            return .number(Double(try scanner.number()) ?? .nan)
        }
        if take(keyword: "true") { return .booleans([true]) }
        if take(keyword: "false") { return .booleans([false]) }
        var ahead: Self = self
        _ = ahead.scanner.take("(")
        let isText: Bool =
            ahead.scanner.sees("\"") || ["match", "wild"].contains(ahead.scanner.word)
        guard isText, !ahead.seesAlternateIdentifier else { return .concepts(try subConstraint()) }
        // Only a date can be empty.
        if ahead.scanner.sees("\"\"") { return .dates(try list(Self.date)) }
        return .terms(try list(Self.searchTerm))
    }

    private static func searchTerm(_ parser: inout Self) throws(LanguageError) -> SearchTerm {
        let style: SearchTerm.Style =
            parser.take(keyword: "wild") ? .wild : parser.take(keyword: "match") ? .match : .plain
        if style != .plain { try parser.scanner.expect(":") }
        let text: String = try parser.scanner.quoted(
            wildcard: style == .wild ? SearchTerm.wildcard : nil)
        guard !text.utf8.allSatisfy(\.isSpace) else {
            throw parser.scanner.error("The search term is empty")
        }
        return SearchTerm(style, text)
    }

    private static func date(_ parser: inout Self) throws(LanguageError) -> Int {
        if parser.scanner.take("\"\"") { return 0 }
        let start: LanguageScanner = parser.scanner
        let text: String = try parser.scanner.quoted()
        guard text.utf8.count == 8, let date = Int(text), date >= 1000_00_00,
            (1...12).contains(date / 100 % 100), (1...31).contains(date % 100)
        else { throw start.error("Expected a date as \"YYYYMMDD\"") }
        return date
    }

    private mutating func dialects(byAlias: Bool) throws(LanguageError) -> [Syntax.Dialect] {
        func dialect(_ parser: inout Self) throws(LanguageError) -> Syntax.Dialect {
            let sets: Syntax.Value =
                byAlias
                ? .identifiers([try parser.keyword(of: Keywords.dialects)])
                : .concepts(try parser.subConstraint())
            return Syntax.Dialect(
                referenceSets: sets, acceptabilities: try parser.acceptabilities())
        }
        var dialects: [Syntax.Dialect] =
            byAlias || seesListOfConcepts ? try list(dialect) : [try dialect(&self)]
        let shared: [UInt64] = try acceptabilities()
        for index in dialects.indices where dialects[index].acceptabilities.isEmpty {
            dialects[index].acceptabilities = shared
        }
        return dialects
    }

    private mutating func acceptabilities() throws(LanguageError) -> [UInt64] {
        guard scanner.sees("(") else { return [] }
        let ids: [UInt64] = try list { parser throws(LanguageError) in
            parser.scanner.peek().isDigit
                ? try parser.scanner.identifier() : try parser.keyword(of: Keywords.acceptabilities)
        }
        guard ids.allSatisfy(Keywords.acceptabilities.values.contains) else {
            throw scanner.error("An acceptability is either preferred or acceptable")
        }
        return Set(ids).sorted()
    }

    /// Reads the rest of a history supplement. The wildcard stands for HISTORY-MAX.
    private mutating func associations() throws(LanguageError) -> Syntax.Value {
        guard scanner.take(keyword: "history") else { throw scanner.error("Expected HISTORY") }
        var value: Syntax.Value = .concepts(.any)
        if scanner.sees("(") {
            value = .concepts(try focus())
        } else if scanner.take("-") || scanner.take("_"), !scanner.take(keyword: "max") {
            guard let profile = Keywords.historyProfiles[scanner.word] else {
                throw scanner.error("Expected MIN, MOD or MAX")
            }
            scanner.advance(3)
            value = .identifiers(profile)
        }
        try scanner.expect("}}")
        return value
    }
}
