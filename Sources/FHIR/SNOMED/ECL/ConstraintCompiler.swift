/// Looks up the identifiers of a constraint, and computes the parts that need a whole set.
final class ConstraintCompiler {
    typealias Syntax = ConstraintSyntax

    private static let dataAttribute: UInt64 = 762_706_009

    let evaluator: Evaluator
    var edition: Edition { evaluator.edition }
    private(set) var keptCount: Int = 0
    private var rememberedCount: Int = 0

    init(_ evaluator: Evaluator) { self.evaluator = evaluator }

    func plan(_ syntax: Syntax) throws -> Plan {
        try evaluator.spend(1)
        switch syntax {
        case .any: return .any
        case .concept(let id): return .listed([try edition.knownConcept(id)])
        case .alternateIdentifier(let scheme, let code): return .listed([try concept(scheme, code)])
        case .related(let relation, let syntax): return try related(relation, to: operand(syntax))
        case .top(let syntax): return .top(try operand(syntax))
        case .bottom(let syntax):
            let all: ConceptSet = try evaluator.concepts(of: plan(syntax))
            let above = Syntax.Relation(isDownward: false, isDirect: false, includesSelf: false)
            return try keep(all.subtracting(evaluator.relatives(above, of: all)))
        case .members(let sets, let fields, let filters): return try members(sets, fields, filters)
        case .all(let operands):
            let plans: [Plan] = try operands.map(plan)
            return .all(plans.filter { !$0.isScanned } + plans.filter(\.isScanned))
        case .either(let operands): return Self.union(try operands.map(plan))
        case .minus(let kept, let removed): return .minus(try plan(kept), try plan(removed))
        case .attribute(let cardinality, let isReverse, let name, let comparison, let value):
            return try attribute(
                cardinality, isReverse, operand(name), condition(comparison, value))
        case .group(let cardinality, let inner):
            guard !Self.hasReverseAttribute(inner) else {
                throw LanguageError(.unsupported, "A reverse attribute cannot be in a group")
            }
            return .group(cardinality, try plan(inner))
        case .conceptFilter(let filter): return .conceptFilter(try filters([filter])[0])
        case .descriptionFilters(let all): return .descriptionFilters(try filters(Self.active(all)))
        case .history(let syntax, let sets):
            return .history(of: try operand(syntax), associations: try associations(sets))
        }
    }

    /// Adds to each inactive focus concept those that stand for it now.
    func withSuccessors(_ syntax: Syntax) throws -> Syntax {
        switch syntax {
        case .concept(let id):
            let all: [Concept] = try evaluator.reach(from: [edition.knownConcept(id)]) {
                edition.isActive($0) ? [] : edition.associations(from: $0).map(\.target)
            }
            return .either(all.map { .concept(edition.id(of: $0)) })
        case .related(let relation, let inner):
            return .related(relation, to: try withSuccessors(inner))
        case .all(let operands): return .all(try operands.map(withSuccessors))
        case .either(let operands): return .either(try operands.map(withSuccessors))
        case .minus(let kept, let removed): return .minus(try withSuccessors(kept), removed)
        case .history(let inner, let sets):
            return .history(of: try withSuccessors(inner), associations: sets)
        default: return syntax
        }
    }

    /// Compiles a constraint that is tested on other concepts than the subject.
    private func operand(_ syntax: Syntax) throws -> Plan {
        let plan: Plan = try plan(syntax)
        rememberedCount += 1
        return plan.isSimple ? plan : .remembered(rememberedCount, plan)
    }

    func condition(_ comparison: Syntax.Comparison, _ value: Syntax.Value) throws -> Plan.Condition
    {
        var condition = Plan.Condition(comparison: comparison, value: value)
        if case .concepts(let syntax) = value { condition.concepts = try operand(syntax) }
        if case .dialects(let all) = value { condition.value = .dialects(try all.map(dialect)) }
        return condition
    }

    func keep(_ set: ConceptSet) throws -> Plan {
        keptCount += 1
        guard keptCount <= ConceptConstraint.keptSetsMax else {
            throw LanguageError(
                .tooLarge,
                "More than \(ConceptConstraint.keptSetsMax) parts of the constraint need a whole set"
            )
        }
        return .kept(set)
    }

    private func related(_ relation: Syntax.Relation, to operand: Plan) throws -> Plan {
        if case .listed = operand { return .related(relation, to: operand) }
        if relation.isDownward { return .related(relation, to: operand) }
        return try keep(evaluator.relatives(relation, of: evaluator.concepts(of: operand)))
    }

    /// Turns `<< A OR << B` into `<< (A OR B)`, so that a long list costs little more than a short one.
    private static func union(_ plans: [Plan]) -> Plan {
        var relations: [Syntax.Relation?] = []
        var lists: [Syntax.Relation?: Set<Concept>] = [:]
        var others: [Plan] = []
        func add(_ concepts: Set<Concept>, under relation: Syntax.Relation?) {
            if lists[relation] == nil { relations.append(relation) }
            lists[relation, default: []].formUnion(concepts)
        }
        for plan in plans {
            switch plan {
            case .listed(let concepts): add(concepts, under: nil)
            case .related(let relation, .listed(let concepts)): add(concepts, under: relation)
            default: others.append(plan)
            }
        }
        let merged: [Plan] = relations.map { (relation: Syntax.Relation?) -> Plan in
            let listed: Plan = .listed(lists[relation] ?? [])
            return relation.map { .related($0, to: listed) } ?? listed
        }
        return merged.count == 1 && others.isEmpty ? merged[0] : .either(merged + others)
    }

    // MARK: Attributes

    private static func hasReverseAttribute(_ syntax: Syntax) -> Bool {
        switch syntax {
        case .attribute(_, let isReverse, _, _, _): isReverse
        case .all(let operands), .either(let operands):
            operands.contains(where: hasReverseAttribute)
        default: false
        }
    }

    private func attribute(
        _ cardinality: ClosedRange<Int>, _ isReverse: Bool, _ name: Plan,
        _ condition: Plan.Condition
    ) throws -> Plan {
        let isA: Concept? = try edition.concept(id: SCTID.isA).flatMap {
            try evaluator.test(name, $0) ? $0 : nil
        }
        guard isReverse else { return .attribute(cardinality, name: name, isA: isA, condition) }
        var isConcrete: Bool = false
        if case .listed(let names) = name {
            isConcrete = names.contains { edition.isKind($0, of: Self.dataAttribute) }
        }
        guard let plan = condition.concepts, !isConcrete else {
            throw LanguageError(
                .unsupported,
                "A reverse or dotted attribute must relate concepts, not concrete values")
        }
        var sources: ConceptSet = try evaluator.concepts(of: plan)
        if condition.comparison == .notEqual { sources = edition.allConcepts.subtracting(sources) }
        var found: ConceptSet = cardinality.contains(0) ? edition.allConcepts : ConceptSet()
        // The cardinality counts source concepts, however many rows each has.
        var counts: [Concept: (sources: Int, last: Concept)] = [:]
        for source in sources {
            for each in try evaluator.refinements(of: source, isA: isA) {
                guard case .plain(.concept(let value)) = each.value, counts[value]?.last != source,
                    try evaluator.test(name, each.type)
                else { continue }
                if cardinality == 1...Int.max {
                    found.insert(value)
                } else {
                    counts[value] = ((counts[value]?.sources ?? 0) + 1, source)
                }
            }
        }
        for (value, count) in counts {
            if cardinality.contains(count.sources) {
                found.insert(value)
            } else {
                found.remove(value)
            }
        }
        return try keep(found)
    }

    /// A scheme's alias is the first word of one of its terms, as in "LOINC code identifier".
    private func concept(_ alias: String, _ code: String) throws -> Concept {
        let schemes: [UInt64] = edition.identifierSchemes.map(\.id).filter { (id: UInt64) -> Bool in
            (edition.concept(id: id).map(edition.descriptions) ?? []).contains {
                $0.isActive && $0.term.prefix { $0 != " " }.lowercased() == alias.lowercased()
            }
        }
        let found: [Concept] = schemes.compactMap {
            edition.concept(alternateIdentifier: code, scheme: $0)
        }
        guard Set(found).count == 1 else {
            let cause: String =
                schemes.isEmpty
                ? "the edition has no such scheme" : "\(found.count) concepts have that identifier"
            throw LanguageError(.unknownConcept, "Cannot resolve \(alias)#\(code): \(cause)")
        }
        return found[0]
    }
}

extension Edition {
    func knownConcept(_ id: UInt64) throws(LanguageError) -> Concept {
        if let found = concept(id: id) { return found }
        throw LanguageError(.unknownConcept, "The concept \(id) is not in \(version)")
    }

    /// Returns false if the edition lacks the ancestor.
    func isKind(_ concept: Concept, of ancestor: UInt64) -> Bool {
        self.concept(id: ancestor).map { subsumes($0, concept) } ?? false
    }
}
