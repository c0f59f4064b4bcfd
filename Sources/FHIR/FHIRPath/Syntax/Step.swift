import FHIRSchema

/// A compiled expression is a list of steps. Each step replaces the current collection, which
/// starts as `$this`. Only arguments and right operands nest, so long chains do not recurse.
typealias Steps = [Step]

indirect enum Step: Sendable {
    case literal(FHIRPathCollection)
    case variable(Variable)
    case member(String)
    /// A type name at the start of a path, as in `Patient.name`.
    case rootType(TypeDefinition)
    case subscripted(Steps)
    case call(Call)
    case isType(TypeSpecifier)
    /// `ofType()` and `as`. R4's own expressions apply `as` to collections, so it filters too.
    case ofType(TypeSpecifier)
    case sign(negative: Bool)
    case binary(Operator, Steps)
    /// Steps that do not depend on `$this`, `$index` or `$total`. They run once per evaluation.
    case cached(slot: Int, Steps)
}

enum Variable: Sendable {
    case index, total, context, resource, rootResource, rowIndex
    case named(String)
}

final class Call: Sendable {
    let function: Function
    let arguments: [Steps]
    /// The pattern of `matches()` or `replaceMatches()`, if it is a literal.
    let regex: RegexProgram?

    init(_ function: Function, _ arguments: [Steps], regex: RegexProgram?) {
        self.function = function
        self.arguments = arguments
        self.regex = regex
    }
}

enum Operator: String, Sendable {
    case times = "*"
    case divide = "/"
    case div, mod
    case plus = "+"
    case minus = "-"
    case concatenate = "&"
    case `is`, `as`
    case union = "|"
    case less = "<"
    case lessOrEqual = "<="
    case greater = ">"
    case greaterOrEqual = ">="
    case equal = "="
    case notEqual = "!="
    case equivalent = "~"
    case notEquivalent = "!~"
    case `in`, contains, and, or, xor, implies

    /// Higher binds tighter (FHIRPath 6.8).
    var precedence: Int {
        switch self {
        case .times, .divide, .div, .mod: 9
        case .plus, .minus, .concatenate: 8
        case .is, .as: 7
        case .union: 6
        case .less, .lessOrEqual, .greater, .greaterOrEqual: 5
        case .equal, .notEqual, .equivalent, .notEquivalent: 4
        case .in, .contains: 3
        case .and: 2
        case .or, .xor: 1
        case .implies: 0
        }
    }
}

extension Steps {
    /// Whether the result is the same for every `$this`, `$index` and `$total`.
    var isIndependentOfFocus: Bool { !isEmpty && independentCount == count }

    /// The number of leading steps of which that is true.
    var independentCount: Int {
        switch first {
        case .literal, .cached: break
        case .variable(.index), .variable(.total): return 0
        case .variable: break
        default: return 0
        }
        return prefix { step in
            switch step {
            case .subscripted(let steps), .binary(_, let steps): steps.isIndependentOfFocus
            case .call(let call): call.arguments.allSatisfy(\.isIndependentOfFocus)
            default: true
            }
        }.count
    }

    /// The slot, if the only step is a cached one.
    var cacheSlot: Int? {
        if count == 1, case .cached(let slot, _) = self[0] { slot } else { nil }
    }

    var literal: FHIRPathCollection? {
        if count == 1, case .literal(let items) = self[0] { items } else { nil }
    }
}
