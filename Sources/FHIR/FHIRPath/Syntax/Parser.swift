import FHIRSchema
import JSON

/// Parses tokens into steps by precedence climbing, and binds function and type names.
struct Parser {
    private let tokens: [(token: Token, offset: Int)]
    private var position = 0
    private var depth = 0
    private var cacheSlots = 0
    /// The instructions of all literal patterns so far, which bounds the compiled size.
    private var regexSize = 0
    private var viewFunctions: Set<Function> = []
    /// nil outside a view.
    private var constants: [String: FHIRPathValue]?

    static func parse(_ text: String) throws(FHIRPathError) -> Steps {
        var parser = Parser(tokens: try Lexer.tokens(of: text))
        return try parser.whole()
    }

    /// An expression of a view, which has constants and further functions.
    ///
    /// - Parameters:
    ///   - regexSize: of the view's expressions so far.
    ///   - used: receives the further functions that it calls.
    static func parse(
        _ text: String, constants: [String: FHIRPathValue], regexSize: inout Int,
        used: inout Set<Function>
    ) throws(FHIRPathError) -> Steps {
        var parser = Parser(tokens: try Lexer.tokens(of: text))
        (parser.constants, parser.regexSize) = (constants, regexSize)
        defer { (regexSize, used) = (parser.regexSize, used.union(parser.viewFunctions)) }
        return try parser.whole()
    }

    private mutating func whole() throws(FHIRPathError) -> Steps {
        let steps = try expression(precedence: 0)
        guard case .end = token else { throw expected("an operator") }
        return steps
    }

    private var token: Token { tokens[position].token }

    private func expected(_ what: String) -> FHIRPathError {
        .syntax("expected \(what)", at: tokens[position].offset)
    }

    private mutating func take(_ symbol: String) -> Bool {
        guard case .symbol(symbol) = token else { return false }
        position += 1
        return true
    }

    private mutating func require(_ symbol: String) throws(FHIRPathError) {
        guard take(symbol) else { throw expected("'\(symbol)'") }
    }

    /// Keywords are accepted where only a name can stand, as in `text.div`.
    private mutating func identifier() throws(FHIRPathError) -> String {
        switch token {
        case .word(let name), .delimited(let name):
            position += 1
            return name
        default: throw expected("a name")
        }
    }

    private var nextOperator: Operator? {
        switch token {
        case .word(let text), .symbol(let text): Operator(rawValue: text)
        default: nil
        }
    }

    private mutating func expression(precedence: Int) throws(FHIRPathError) -> Steps {
        depth += 1
        defer { depth -= 1 }
        guard depth <= FHIRPathLimits.nestingMax else {
            throw FHIRPathError(
                .limit, "the expression nests deeper than the limit of \(FHIRPathLimits.nestingMax)"
            )
        }
        var steps = try operand()
        while let next = nextOperator, next.precedence >= precedence {
            position += 1
            if next == .is || next == .as {
                steps.append(try typeStep(isTest: next == .is))
            } else {
                append(next, try expression(precedence: next.precedence + 1), to: &steps)
            }
        }
        return steps
    }

    private mutating func append(_ operation: Operator, _ right: Steps, to steps: inout Steps) {
        // A short list of codes, `'a' | 'b' | 'c'`, becomes one literal.
        if operation == .union, var list = steps.literal, list.count < 64,
            let added = right.literal, added.count == 1, case .string(let code) = added[0],
            list.allSatisfy({ $0.systemType == .string && $0.json != .string(code) })
        {
            list.append(added[0])
            steps = [.literal(list)]
        } else {
            steps.append(.binary(operation, caching(right)))
        }
    }

    /// Keeps `%resource.descendants()` inside `where()` from running once per item.
    private mutating func caching(_ steps: Steps) -> Steps {
        let count = steps.independentCount
        guard count > 1 else { return steps }
        cacheSlots += 1
        return [Step.cached(slot: cacheSlots, Array(steps[..<count]))] + steps[count...]
    }

    private mutating func operand() throws(FHIRPathError) -> Steps {
        var signs: Steps = []
        while let sign = nextOperator, sign == .plus || sign == .minus {
            position += 1
            signs.append(.sign(negative: sign == .minus))
        }
        var steps: Steps = []
        if case .sign(true) = signs.last, case .number("2147483648") = token {
            // The lowest Integer has no positive counterpart.
            position += 1
            return [.literal([.integer(.min)])] + signs.dropLast().reversed()
        } else if take("(") {
            steps = try expression(precedence: 0)
            try require(")")
        } else if let step = try literalOrVariable() {
            steps = [step]
        } else if !take("$this") {
            steps = [try invocation(isFirst: true)]
        }
        while true {
            if take("[") {
                steps.append(.subscripted(try expression(precedence: 0)))
                try require("]")
            } else if !take(".") {
                return steps + signs.reversed()
            } else if !take("$this") {
                steps.append(try invocation(isFirst: false))
            }
        }
    }

    private mutating func literalOrVariable() throws(FHIRPathError) -> Step? {
        if take("$index") { return .variable(.index) }
        if take("$total") { return .variable(.total) }
        if take("%") {
            guard case .string(let name) = token else {
                let name = try identifier()
                return variable(name)
            }
            position += 1
            return variable(name)
        }
        if take("{") {
            try require("}")
            return .literal([])
        }
        let value: FHIRPathValue
        switch token {
        case .string(let text): value = .string(text)
        case .temporal(let temporal): value = .temporal(temporal)
        case .word("true"): value = .boolean(true)
        case .word("false"): value = .boolean(false)
        case .number(let text): value = try number(text)
        case .word, .delimited: return nil
        case .symbol("$this"): return nil
        case .symbol, .end: throw expected("an expression")
        }
        position += 1
        return .literal([value])
    }

    /// Leaves the position on the last token of the number or quantity.
    private mutating func number(_ text: String) throws(FHIRPathError) -> FHIRPathValue {
        guard let value = ExactDecimal(text) else { throw expected("a number in range") }
        var unit: Quantity.Unit?
        switch tokens[position + 1].token {
        case .string(let code): unit = Quantity.Unit(quoted: code)
        case .word(let word): unit = CalendarUnit(keyword: word).map { .calendar($0) }
        default: break
        }
        if let unit {
            position += 1
            return .quantity(Quantity(value, unit))
        }
        if text.contains(".") { return .decimal(value) }
        guard let integer = Int32(text) else { throw expected("an integer of at most 32 bits") }
        return .integer(integer)
    }

    private func variable(_ name: String) -> Step {
        func constant(_ text: String) -> Step { .literal([.string(text)]) }
        if let value = constants?[name] { return .literal([value]) }
        switch name {
        case "rowIndex" where constants != nil: return .variable(.rowIndex)
        case "context": return .variable(.context)
        case "resource": return .variable(.resource)
        case "rootResource": return .variable(.rootResource)
        case "ucum": return constant(FHIRNode.ucumSystem)
        case "sct": return constant("http://snomed.info/sct")
        case "loinc": return constant("http://loinc.org")
        case _ where name.hasPrefix("vs-"):
            return constant("http://hl7.org/fhir/ValueSet/\(name.dropFirst(3))")
        case _ where name.hasPrefix("ext-"):
            return constant("http://hl7.org/fhir/StructureDefinition/\(name.dropFirst(4))")
        default: return .variable(.named(name))
        }
    }

    private mutating func typeStep(isTest: Bool) throws(FHIRPathError) -> Step {
        let first = try identifier()
        let second = take(".") ? try identifier() : nil
        let type = try TypeSpecifier(namespace: second == nil ? nil : first, name: second ?? first)
        return isTest ? .isType(type) : .ofType(type)
    }

    private mutating func invocation(isFirst: Bool) throws(FHIRPathError) -> Step {
        let name = try identifier()
        guard take("(") else {
            // Primitive type names such as `code` and `url` are also element names.
            guard isFirst, let type = Schema.r4.type(named: name), type.kind != .primitive else {
                return .member(name)
            }
            return .rootType(type)
        }
        if name == "is" || name == "as" || name == "ofType" {
            let step = try typeStep(isTest: name == "is")
            try require(")")
            return step
        }
        var arguments: [Steps] = []
        if !take(")") {
            if constants != nil, name == Function.getReferenceKey.rawValue {
                arguments = [[.literal([.string(try resourceTypeName())])]]
            } else {
                repeat { arguments.append(caching(try expression(precedence: 0))) } while take(",")
            }
            try require(")")
        }
        return try call(name, arguments)
    }

    /// Early versions of SQL on FHIR wrote it as a string.
    private mutating func resourceTypeName() throws(FHIRPathError) -> String {
        var name: String
        if case .string(let text) = token {
            (name, position) = (text, position + 1)
        } else {
            name = try identifier()
            if name == "FHIR", take(".") { name = try identifier() }
        }
        guard Schema.r4.resourceType(named: name) != nil else {
            throw FHIRPathError(.semantic, "unknown resource type '\(name)'")
        }
        return name
    }

    private mutating func call(_ name: String, _ arguments: [Steps]) throws(FHIRPathError) -> Step {
        guard let function = Function(rawValue: name), function.group != .view || constants != nil
        else {
            throw FHIRPathError(.semantic, "unknown function \(name)()")
        }
        if function.group == .view { viewFunctions.insert(function) }
        let counts = function.argumentCounts
        guard counts.contains(arguments.count) else {
            let allowed = counts.map(String.init).joined(separator: " or ")
            throw FHIRPathError(
                .semantic, "\(name)() takes \(allowed) argument(s), not \(arguments.count)")
        }
        var regex: RegexProgram?
        if [.matches, .matchesFull, .replaceMatches].contains(function),
            regexSize < FHIRPathLimits.regexSizeMax, let literal = arguments[0].literal,
            literal.count == 1, case .string(let pattern) = literal[0]
        {
            regex = try RegexCompiler.compile(pattern, anchored: function == .matchesFull)
            regexSize += regex?.instructions.count ?? 0
        }
        return .call(Call(function, arguments, regex: regex))
    }
}
