import FHIRSchema

/// Conditions under which an invariant holds whatever the values are.
///
/// Most invariants begin like `code.empty() or …`, and the walk already knows which elements are
/// present. The conditions are read from the expression; any other form gives none. A shortcut
/// only ever passes a value: FHIRPath decides every failure.
struct PresenceShortcut: Sendable {
    private var anyPresent: ElementSet = 0
    private var anyAbsent: ElementSet = 0
    private var exactlyOne: ElementSet = 0

    func holds(given present: ElementSet) -> Bool {
        present & anyPresent != 0 || ~present & anyAbsent != 0
            || (present & exactlyOne).nonzeroBitCount == 1
    }

    init() {}

    init(_ expression: String, on type: TypeDefinition) {
        func isFilter(_ step: String) -> Bool {
            step.hasBytes(prefix: "where(") && step.utf8.last == UInt8(ascii: ")")
        }
        /// The element that a term such as `name.exists()` begins with, if the term ends with the
        /// given calls and, where `allowsPath` is set, only navigates or filters in between.
        func subject(of term: String, _ calls: String..., allowsPath: Bool = false) -> ElementSet {
            let steps = Self.split(term, at: ".")
            guard steps.count > calls.count, steps.suffix(calls.count).elementsEqual(calls),
                steps.dropFirst().dropLast(calls.count).allSatisfy({
                    allowsPath && ($0.utf8.allSatisfy(\.isLetter) || isFilter($0))
                })
            else { return 0 }
            return type.element(named: steps[0])?.bit ?? 0
        }

        let words = Self.split(expression, at: " ")
        if words.contains("implies") {
            if words[1] == "implies", words.count(where: { $0 == "implies" }) == 1 {
                anyAbsent = subject(of: words[0], "exists()", allowsPath: true)
            }
        } else if words.count == 3, words[1] == "xor" || words[1] == "!=" {
            let pair = subject(of: words[0], "exists()") | subject(of: words[2], "exists()")
            if pair.nonzeroBitCount == 2 { exactlyOne = pair }
        } else if !words.contains("xor") {
            for term in words.split(separator: "or") where term.count == 1 {
                let term = term[term.startIndex]
                anyPresent |= subject(of: term, "exists()")
                anyAbsent |= subject(of: term, "empty()", allowsPath: true)
                anyAbsent |= subject(of: term, "exists()", "not()", allowsPath: true)
                anyAbsent |= subject(of: term, "hasValue()", "not()")
            }
        }
    }

    /// Splits at a separator that is outside parentheses and string literals.
    private static func split(_ text: String, at separator: Unicode.Scalar) -> [String] {
        var parts = [""]
        var depth = 0
        var isInString = false
        var isEscaped = false
        for scalar in text.unicodeScalars {
            if isInString {
                isInString = isEscaped || scalar != "'"
                isEscaped = !isEscaped && scalar == "\\"
            } else if scalar == separator, depth == 0 {
                parts.append("")
                continue
            } else {
                isInString = scalar == "'"
                depth += scalar == "(" ? 1 : scalar == ")" ? -1 : 0
            }
            parts[parts.count - 1].unicodeScalars.append(scalar)
        }
        return parts.filter { !$0.isEmpty }
    }
}
