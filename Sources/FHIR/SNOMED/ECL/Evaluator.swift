/// Tests concepts against plans, and counts the work of one call.
final class Evaluator {
    private static let chargeBatch: Int = 1024
    /// The stored results are dropped when there are more, which costs only time.
    private static let rememberedMax: Int = 1 << 18
    /// With more listed ancestors than this, a walk up from the concept is faster.
    private static let directTestsMax: Int = 32

    let edition: Edition
    private let charge: Charge
    private var uncharged: Int = 0
    /// The key has the plan's number above the concept's.
    private var remembered: [Int: Bool] = [:]
    /// The whole sets of some remembered plans, by their numbers.
    var computed: [Int: ConceptSet] = [:]
    /// The concepts that subsume each expression.
    var classified: [ConceptExpression: [Concept]] = [:]

    private init(_ edition: Edition, _ charge: @escaping Charge) {
        (self.edition, self.charge) = (edition, charge)
    }

    static func run<T>(in edition: Edition, _ charge: Charge, _ body: (Evaluator) throws -> T)
        throws -> T
    {
        try withoutActuallyEscaping(charge) { charge in
            let evaluator = Evaluator(edition, charge)
            let result: T = try body(evaluator)
            try charge(evaluator.uncharged)
            return result
        }
    }

    func spend(_ units: Int) throws {
        uncharged += units
        guard uncharged >= Self.chargeBatch else { return }
        try charge(uncharged)
        uncharged = 0
    }

    func test(_ plan: Plan, _ concept: Concept) throws -> Bool {
        try spend(1)
        switch plan {
        case .any: return true
        case .listed(let concepts): return concepts.contains(concept)
        case .kept(let concepts): return concepts.contains(concept)
        case .related(let relation, let operand): return try test(relation, to: operand, concept)
        case .top(let operand):
            return try test(operand, concept) && !hasAncestor(concept, in: operand)
        case .all(let operands): return try operands.allSatisfy { try test($0, concept) }
        case .either(let operands): return try operands.contains { try test($0, concept) }
        case .minus(let kept, let removed):
            return try test(kept, concept) && !test(removed, concept)
        case .members(let sources):
            try spend(sources.count)
            return try sources.contains { (set, filters) in
                try set.members(referringTo: concept).contains { try passes(filters, $0) }
            }
        case .history(let operand, let associations):
            try spend(associations.count)
            return try test(operand, concept)
                || associations.contains { (set, target) in
                    try set.members(referringTo: concept).contains { member in
                        try member.isActive
                            && self.concept(in: .column(target), of: member).map {
                                try test(operand, $0)
                            } == true
                    }
                }
        case .attribute(_, _, let isA, _):
            return try holds(plan, refinements(of: concept, isA: isA)[...])
        case .group: return try holds(plan, refinements(of: concept)[...])
        case .conceptFilter(let filter): return try passes(filter, concept)
        case .descriptionFilters(let filters):
            return try edition.descriptions(of: concept).contains { try passes(filters, $0) }
        case .remembered(let number, let operand):
            if let set = computed[number] { return set.contains(concept) }
            let key: Int = number << 32 | concept.number
            if let known = remembered[key] { return known }
            let result: Bool = try test(operand, concept)
            if remembered.count >= Self.rememberedMax { remembered.removeAll() }
            remembered[key] = result
            return result
        }
    }

    // MARK: The hierarchy

    private func test(_ relation: ConstraintSyntax.Relation, to operand: Plan, _ concept: Concept)
        throws -> Bool
    {
        if relation.includesSelf, try test(operand, concept) { return true }
        if !relation.isDownward, case .listed(let lower) = operand {
            try spend(lower.count)
            return lower.contains {
                relation.isDirect
                    ? edition.parents(of: $0).contains(concept)
                    : $0 != concept && edition.subsumes(concept, $0)
            }
        }
        guard relation.isDirect else { return try hasAncestor(concept, in: operand) }
        return try edition.parents(of: concept).contains { try test(operand, $0) }
    }

    private func hasAncestor(_ concept: Concept, in plan: Plan) throws -> Bool {
        if case .listed(let upper) = plan, upper.count <= Self.directTestsMax {
            try spend(upper.count)
            return upper.contains { $0 != concept && edition.subsumes($0, concept) }
        }
        return try reach(from: [concept], by: edition.parents).dropFirst().contains {
            try test(plan, $0)
        }
    }

    /// Returns `start` and the concepts that steps lead to. It suits results too small for a bit set.
    func reach(from start: [Concept], by step: (Concept) throws -> [Concept]) throws -> [Concept] {
        var found: [Concept] = start
        var seen: Set<Concept> = Set(start)
        var index: Int = 0
        while index < found.count {
            try spend(1)
            for next in try step(found[index]) where seen.insert(next).inserted {
                found.append(next)
            }
            index += 1
        }
        return found
    }

    // MARK: Refinements

    /// Returns a concept's attributes, and its parents too if `isA` is given.
    func refinements(of concept: Concept, isA: Concept? = nil) throws -> [Refinement] {
        var all: [Refinement] = edition.attributes(of: concept).map {
            Refinement(type: $0.type, group: $0.group, value: .plain($0.value))
        }
        if let isA {
            all += edition.parents(of: concept).map {
                Refinement(type: isA, group: 0, value: .plain(.concept($0)))
            }
        }
        try spend(1 + all.count)
        return all
    }

    /// Tests a refinement against attributes that are in the order of their groups.
    func holds(_ plan: Plan, _ attributes: ArraySlice<Refinement>) throws -> Bool {
        switch plan {
        case .all(let operands): return try operands.allSatisfy { try holds($0, attributes) }
        case .either(let operands): return try operands.contains { try holds($0, attributes) }
        case .attribute(let cardinality, let name, _, let condition):
            return cardinality.contains(
                try attributes.count { try test(name, $0.type) && passes(condition, $0.value) })
        case .group(let cardinality, let inner):
            return cardinality.contains(
                try attributes.groups.count { try $0.first?.group != 0 && holds(inner, $0) })
        default: preconditionFailure("a group holds only attributes")
        }
    }
}
