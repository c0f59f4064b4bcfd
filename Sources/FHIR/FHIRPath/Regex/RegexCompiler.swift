/// Compiles the common subset of PCRE and Java syntax. Backreferences, lookaround and possessive
/// quantifiers need backtracking and are rejected.
struct RegexCompiler {
    private typealias Fragment = [RegexProgram.Instruction]

    private var rest: ArraySlice<Unicode.Scalar>
    private var program = RegexProgram()
    private var flags = (ignoresCase: false, multiline: false, dotMatchesAll: true)
    /// The instructions copied for quantifiers, including those that `{0}` discards.
    private var expanded = 0

    /// - Parameter anchored: whether the pattern must match the whole input.
    static func compile(_ pattern: String, anchored: Bool) throws(FHIRPathError) -> RegexProgram {
        try checkSize(pattern.utf8.count)
        var compiler = Self(rest: Array(pattern.unicodeScalars)[...])
        var body = try compiler.alternatives(depth: 0)
        guard compiler.rest.isEmpty else { throw invalid("unmatched ')'") }
        if anchored { body = [.assert(.start)] + body + [.assert(.end)] }
        compiler.program.instructions = [.save(0)] + body + [.save(1), .match]
        return compiler.program
    }

    private static func invalid(_ cause: String) -> FHIRPathError {
        .evaluation("invalid regular expression: \(cause)")
    }

    private static func check(_ value: Int, _ limit: Int, _ what: String) throws(FHIRPathError) {
        guard value <= limit else {
            throw FHIRPathError(.limit, "a regular expression exceeds the \(what) of \(limit)")
        }
    }

    private static func checkSize(_ size: Int) throws(FHIRPathError) {
        try check(size, FHIRPathLimits.regexSizeMax, "size limit")
    }

    private mutating func take(_ scalar: Unicode.Scalar) -> Bool {
        guard rest.first == scalar else { return false }
        rest.removeFirst()
        return true
    }

    private mutating func take(while predicate: (Unicode.Scalar) -> Bool) -> String {
        let taken = rest.prefix(while: predicate)
        rest = rest.dropFirst(taken.count)
        return String(String.UnicodeScalarView(taken))
    }

    private mutating func alternatives(depth: Int) throws(FHIRPathError) -> Fragment {
        try Self.check(depth, FHIRPathLimits.regexNestingMax, "nesting limit")
        var branches: [Fragment] = []
        var size = -2
        repeat {
            var branch: Fragment = []
            size += 2
            while let next = rest.first, next != "|", next != ")" {
                branch += try quantified(atom(depth: depth))
                try Self.checkSize(size + branch.count)
            }
            size += branch.count
            branches.append(branch)
        } while take("|")
        var result: Fragment = []
        for branch in branches.dropLast() {
            result.append(.split(1, branch.count + 2))
            result += branch
            result.append(.jump(size - result.count))
        }
        return result + branches[branches.count - 1]
    }

    private mutating func quantified(_ atom: Fragment) throws(FHIRPathError) -> Fragment {
        guard let (least, most) = try quantifier() else { return atom }
        let isLazy = take("?")
        if rest.first == "+" { throw Self.invalid("possessive quantifiers are not supported") }
        func split(_ more: Int, _ done: Int) -> RegexProgram.Instruction {
            isLazy ? .split(done, more) : .split(more, done)
        }
        expanded += (atom.count + 1) * max(0, (most ?? least + 1) - 1)
        try Self.checkSize(expanded)
        var result = Fragment(repeatElement(atom, count: least).joined())
        guard let most else {
            return result + [split(1, atom.count + 2)] + atom + [.jump(-atom.count - 1)]
        }
        for remaining in (0..<most - least).reversed() {
            result.append(split(1, (remaining + 1) * (atom.count + 1)))
            result += atom
        }
        return result
    }

    private mutating func quantifier() throws(FHIRPathError) -> (Int, Int?)? {
        if take("*") { return (0, nil) }
        if take("+") { return (1, nil) }
        if take("?") { return (0, 1) }
        let digits: ClosedRange<Unicode.Scalar> = "0"..."9"
        // A brace that no digit follows is a literal.
        guard rest.dropFirst().first.map(digits.contains) == true, take("{") else { return nil }
        let least = Int(take(while: digits.contains)) ?? .max
        var most: Int? = least
        if take(",") {
            most = rest.first == "}" ? nil : Int(take(while: digits.contains)) ?? .max
        }
        guard take("}"), least <= most ?? least else { throw Self.invalid("malformed {n,m}") }
        try Self.checkSize(most ?? least)
        return (least, most)
    }

    private mutating func atom(depth: Int) throws(FHIRPathError) -> Fragment {
        let scalar = rest.removeFirst()
        var set: ScalarClass
        switch scalar {
        case "(": return try group(depth: depth)
        case "^": return [.assert(flags.multiline ? .lineStart : .start)]
        case "$": return [.assert(flags.multiline ? .lineEnd : .end)]
        case "*", "+", "?": throw Self.invalid("a quantifier has nothing to repeat")
        case ".": set = ScalarClass(ranges: flags.dotMatchesAll ? [] : [10...10], isNegated: true)
        case "[": set = try bracketed()
        case "\\":
            if take("A") { return [.assert(.start)] }
            if take("z") || take("Z") { return [.assert(.end)] }
            if take("b") { return [.assert(.wordBoundary)] }
            if take("B") { return [.assert(.notWordBoundary)] }
            set = try escape()
        default: set = ScalarClass(ranges: [scalar.value...scalar.value])
        }
        set.ignoresCase = flags.ignoresCase
        program.classes.append(set)
        return [.consume(program.classes.count - 1)]
    }

    private mutating func group(depth: Int) throws(FHIRPathError) -> Fragment {
        let outer = flags
        var number: Int? = program.groupCount
        if take("?") {
            _ = take("P")
            if take("<") {
                let name = take { $0.isASCII && UInt8($0.value).isWord }
                guard !name.isEmpty, take(">") else {
                    throw Self.invalid("lookbehind is not supported, and a group name needs '>'")
                }
                program.groupNames[name] = number
            } else {
                number = nil
                var enable = true
                for flag in take(while: "ims-".unicodeScalars.contains) {
                    if flag == "-" { enable = false }
                    if flag == "i" { flags.ignoresCase = enable }
                    if flag == "m" { flags.multiline = enable }
                    if flag == "s" { flags.dotMatchesAll = enable }
                }
                // `(?i)` applies to the rest of the enclosing group.
                if take(")") { return [] }
                guard take(":") else {
                    throw Self.invalid("lookahead and flags other than i, m, s are not supported")
                }
            }
        }
        if let number {
            try Self.check(number, FHIRPathLimits.regexGroupsMax, "group limit")
            program.groupCount += 1
        }
        let body = try alternatives(depth: depth + 1)
        guard take(")") else { throw Self.invalid("missing ')'") }
        flags = outer
        guard let number else { return body }
        return [.save(2 * number)] + body + [.save(2 * number + 1)]
    }

    private mutating func bracketed() throws(FHIRPathError) -> ScalarClass {
        var set = ScalarClass(isNegated: take("^"))
        repeat {
            if rest.starts(with: ["[", ":"]) || rest.starts(with: ["&", "&", "["]) {
                throw Self.invalid("POSIX classes and class intersections are not supported")
            }
            var item = try classMember()
            if let low = item.single, rest.dropFirst().first != "]", take("-") {
                guard let high = try classMember().single, low <= high else {
                    throw Self.invalid("malformed range in a character class")
                }
                item.ranges = [low...high]
            }
            set.ranges += item.ranges
            set.categories += item.categories
        } while !take("]")
        return set
    }

    private mutating func classMember() throws(FHIRPathError) -> ScalarClass {
        guard let scalar = rest.popFirst() else { throw Self.invalid("missing ']'") }
        return scalar == "\\" ? try escape() : ScalarClass(ranges: [scalar.value...scalar.value])
    }

    private mutating func escape() throws(FHIRPathError) -> ScalarClass {
        guard let letter = rest.popFirst() else { throw Self.invalid("trailing backslash") }
        if let set = ScalarClass.shorthand(letter) { return set }
        var value = letter.value
        switch letter {
        case "t": value = 9
        case "n": value = 10
        case "f": value = 12
        case "r": value = 13
        case "x", "u":
            guard let code = UInt32(try argument(length: letter == "x" ? 2 : 4), radix: 16) else {
                throw Self.invalid("malformed hexadecimal escape")
            }
            value = code
        case "p", "P":
            guard let set = ScalarClass.category(try argument(length: 1), complement: letter == "P")
            else { throw Self.invalid("\\p needs a Unicode general category") }
            return set
        case "0"..."9": throw Self.invalid("backreferences are not supported")
        case "a"..."z", "A"..."Z": throw Self.invalid("unknown escape \\\(letter)")
        default: break
        }
        return ScalarClass(ranges: [value...value])
    }

    /// The text in braces, or else the next `length` scalars.
    private mutating func argument(length: Int) throws(FHIRPathError) -> String {
        let isBraced = take("{")
        let count = isBraced ? rest.prefix { $0 != "}" }.count : length
        let text = String(String.UnicodeScalarView(rest.prefix(count)))
        let isComplete = rest.count >= count
        rest = rest.dropFirst(count)
        guard isComplete, !isBraced || take("}") else { throw Self.invalid("incomplete escape") }
        return text
    }
}

extension ScalarClass {
    /// The only member, if there is exactly one.
    fileprivate var single: UInt32? {
        ranges.count == 1 && ranges[0].count == 1 ? ranges[0].lowerBound : nil
    }
}
