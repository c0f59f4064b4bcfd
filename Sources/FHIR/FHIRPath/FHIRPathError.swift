/// A failure to compile, check or evaluate an expression. Messages quote the expression and name
/// types, but never quote the contents of a resource.
package struct FHIRPathError: Error, Equatable, Sendable, CustomStringConvertible {
    package enum Kind: Sendable {
        /// The text does not follow the grammar.
        case syntax
        /// An unknown function, type or element, or a wrong number of arguments.
        case semantic
        /// An operand of the wrong type or size, or a missing hook.
        case evaluation
        /// One of `FHIRPathLimits` was exceeded.
        case limit
        /// In a view, the result depends on the true value of a quantity such as "<15".
        case undecided
    }

    package var kind: Kind
    package var description: String

    package init(_ kind: Kind, _ description: String) {
        self.kind = kind
        self.description = description
    }

    static func syntax(_ message: String, at offset: Int) -> Self {
        Self(.syntax, "\(message) at byte \(offset) of the expression")
    }

    static func evaluation(_ message: String) -> Self { Self(.evaluation, message) }

    static func undecided(_ user: String) -> Self {
        Self(
            .undecided,
            "the result of \(user) is unknown, because a Quantity has a comparator and so no exact value. "
                + "Say what holds for it, as in iif(comparator.exists(), ..., ...)")
    }
}

/// Bounds on time, memory and stack. Exceeding one throws an error of kind `limit`.
package enum FHIRPathLimits {
    package static let expressionBytesMax = 32_768
    /// Parentheses, arguments and right operands inside one another. Chains such as `a.b.c` and
    /// `a | b | c` do not nest.
    package static let nestingMax = 32
    /// The default work for one evaluation. A step is one operation, one item produced or
    /// compared, one regular expression state, or `bytesPerStep` bytes of a string.
    package static let stepsDefault = 5_000_000
    package static let bytesPerStep = 16
    package static let collectionItemsMax = 1_000_000
    /// The size of a string that an expression builds.
    package static let stringBytesMax = 4 << 20
    /// The size of a regular expression, in bytes and again after expanding `{n,m}`.
    package static let regexSizeMax = 10_000
    package static let regexNestingMax = 16
    package static let regexGroupsMax = 64
}

/// The steps that an evaluation may still take.
struct StepBudget {
    let limit: Int
    private(set) var used = 0

    init(limit: Int) { self.limit = limit }

    mutating func charge(_ steps: Int = 1) throws(FHIRPathError) {
        used += steps
        if used > limit { throw exhausted }
    }

    mutating func charge(bytes: Int) throws(FHIRPathError) {
        try charge(1 + bytes / FHIRPathLimits.bytesPerStep)
    }

    /// Call before building a string, or while it grows.
    static func checkString(bytes: Int) throws(FHIRPathError) {
        guard bytes <= FHIRPathLimits.stringBytesMax else {
            throw FHIRPathError(
                .limit, "a string exceeds the limit of \(FHIRPathLimits.stringBytesMax) bytes")
        }
    }

    private var exhausted: FHIRPathError {
        FHIRPathError(.limit, "evaluation exceeds the limit of \(limit) steps")
    }
}
