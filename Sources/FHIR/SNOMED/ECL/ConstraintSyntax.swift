/// An expression constraint as it is written (ECL 2.2), before its identifiers are looked up.
///
/// Refinements and filters are conditions of their own: `A : B = C` is `A AND (* : B = C)`.
package indirect enum ConstraintSyntax: Equatable, Sendable {
    case any
    case concept(UInt64)
    case alternateIdentifier(scheme: String, code: String)
    case related(Relation, to: ConstraintSyntax)
    case top(ConstraintSyntax)
    case bottom(ConstraintSyntax)
    case members(of: ConstraintSyntax, fields: [String], [Filter])
    case all([ConstraintSyntax])
    case either([ConstraintSyntax])
    case minus(ConstraintSyntax, ConstraintSyntax)
    /// The name `A . B` is the reverse attribute `R B = A`.
    case attribute(ClosedRange<Int>, isReverse: Bool, name: ConstraintSyntax, Comparison, Value)
    /// The operand consists of attributes, joined by `all` and `either`.
    case group(ClosedRange<Int>, ConstraintSyntax)
    case conceptFilter(Filter)
    /// One description must pass all of the filters.
    case descriptionFilters([Filter])
    case history(of: ConstraintSyntax, associations: Value)

    /// A hierarchy operator.
    package struct Relation: Hashable, Sendable {
        /// True for descendants and children, false for ancestors and parents.
        let isDownward: Bool
        let isDirect: Bool
        let includesSelf: Bool
    }

    package enum Comparison: String, CaseIterable, Sendable {
        case notEqual = "!=", atMost = "<=", atLeast = ">=", equal = "=", less = "<", greater = ">"

        var isOrdering: Bool { self != .equal && self != .notEqual }

        /// Compares with alternatives: `!=` must hold for all of them, other operators for one.
        func holds<T: Comparable>(_ value: T, _ operands: [T]) -> Bool {
            switch self {
            case .equal: operands.contains(value)
            case .notEqual: !operands.contains(value)
            case .less: operands.contains { value < $0 }
            case .atMost: operands.contains { value <= $0 }
            case .greater: operands.contains { value > $0 }
            case .atLeast: operands.contains { value >= $0 }
            }
        }
    }

    /// The right side of a comparison.
    package enum Value: Equatable, Sendable {
        case concepts(ConstraintSyntax)
        /// Identifiers of descriptions, or of metadata for which a keyword stands. The edition
        /// need not have them.
        case identifiers([UInt64])
        case number(Double)
        case terms([SearchTerm])
        /// Dates as YYYYMMDD. Zero stands for no date.
        case dates([Int])
        /// The values that are accepted.
        case booleans([Bool])
        case languages([String])
        case dialects([Dialect])
    }

    package struct Filter: Equatable, Sendable {
        /// The field's name in lower case. `type`, `dialect` and `definitionstatus` have `id` added.
        let field: String
        let comparison: Comparison
        let value: Value
    }

    package struct Dialect: Equatable, Sendable {
        let referenceSets: Value
        /// Identifiers of acceptabilities. Empty stands for any.
        var acceptabilities: [UInt64]
    }
}
