/// Receives units of work, each about one concept or row. It ends the work by throwing.
package typealias Charge = (Int) throws -> Void

/// An expression constraint (ECL 2.2), compiled against one edition.
///
/// `*` includes inactive concepts. Only active relationships count, and descriptions and members
/// must be active unless a filter says otherwise. Is-a is an attribute in no group.
package struct ConceptConstraint: Sendable {
    /// A constraint with more reverse or dotted attributes, selected fields, bottoms and ancestors
    /// of sets is refused. Each of them is computed at once, and keeps a bit for every concept.
    package static let keptSetsMax: Int = 64

    package let edition: Edition
    /// The number of bit sets that the constraint keeps, which are most of its memory.
    package let keptSetCount: Int
    private let plan: Plan

    /// - Parameter followsHistory: Lets an inactive focus concept also stand for the concepts that
    ///   its historical associations lead to, so that an old value set still finds records. This
    ///   does not apply after MINUS or `^`, or in tops, bottoms, attributes and filters.
    /// - Throws: `LanguageError`, or the error of `charge`.
    package init(_ text: String, in edition: Edition, followsHistory: Bool = false, charge: Charge)
        throws
    {
        let syntax: ConstraintSyntax = try ConstraintSyntax(parsing: text)
        self.edition = edition
        (plan, keptSetCount) = try Evaluator.run(in: edition, charge) {
            let compiler = ConstraintCompiler($0)
            let widened: ConstraintSyntax =
                followsHistory ? try compiler.withSuccessors(syntax) : syntax
            return (try compiler.plan(widened), compiler.keptCount)
        }
    }

    package func concepts(charge: Charge) throws -> ConceptSet {
        try Evaluator.run(in: edition, charge) { try $0.concepts(of: plan) }
    }

    /// Tests one concept without computing the set.
    package func contains(_ concept: Concept, charge: Charge) throws -> Bool {
        try Evaluator.run(in: edition, charge) { try $0.test(plan, concept) }
    }

    package func contains(_ expression: ConceptExpression, charge: Charge) throws -> Bool {
        try Evaluator.run(in: edition, charge) { try $0.test(plan, expression) }
    }
}

/// A constraint whose identifiers have been looked up.
indirect enum Plan: Sendable {
    case any
    case listed(Set<Concept>)
    /// The result of a constraint that cannot be tested from a concept's own rows.
    case kept(ConceptSet)
    /// The operand of an upward relation is always `listed`.
    case related(ConstraintSyntax.Relation, to: Plan)
    case top(Plan)
    case all([Plan])
    case either([Plan])
    case minus(Plan, Plan)
    case members([(set: ReferenceSet, filters: [Filter])])
    case history(of: Plan, associations: [(set: ReferenceSet, target: Int)])
    /// `isA` is present if it is one of the names.
    case attribute(ClosedRange<Int>, name: Plan, isA: Concept?, Condition)
    case group(ClosedRange<Int>, Plan)
    case conceptFilter(Filter)
    case descriptionFilters([Filter])
    /// An operand that is tested on other concepts than the subject. Its results are stored under
    /// this number, since nested tests would otherwise take exponential time.
    case remembered(Int, Plan)

    struct Condition: Sendable {
        let comparison: ConstraintSyntax.Comparison
        var value: ConstraintSyntax.Value
        /// The plan of a value that is a constraint.
        var concepts: Plan?
    }

    enum Field: Hashable {
        case active, module, effectiveTime, definitionStatus
        case id, term, language, type, dialect
        case referencedComponent, referenceSet
        case column(Int)
    }

    typealias Filter = (field: Field, condition: Condition)

    /// Whether the set is found by testing each candidate.
    var isScanned: Bool {
        switch self {
        case .attribute, .group, .conceptFilter, .descriptionFilters: true
        case .all(let operands): operands.allSatisfy(\.isScanned)
        case .either(let operands): operands.contains(where: \.isScanned)
        default: false
        }
    }

    /// Whether both a test and the set are cheap.
    var isSimple: Bool {
        switch self {
        case .any, .listed, .kept, .related(_, .listed): true
        default: false
        }
    }
}
