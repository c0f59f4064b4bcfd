/// The whole set of a plan.
extension Evaluator {
    /// An operation on bit sets is charged one unit for so many concepts.
    private static let conceptsPerUnit: Int = 1024

    func concepts(of plan: Plan) throws -> ConceptSet {
        try concepts(of: plan, among: edition.allConcepts)
    }

    private func concepts(of plan: Plan, among candidates: ConceptSet) throws -> ConceptSet {
        try spend(1 + edition.conceptCount / Self.conceptsPerUnit)
        var found = ConceptSet()
        switch plan {
        case .any: return candidates
        case .listed(let concepts): found = ConceptSet(concepts)
        case .kept(let concepts): found = concepts
        case .remembered(_, let operand): return try concepts(of: operand, among: candidates)
        case .related(let relation, let operand):
            found = try relatives(relation, of: concepts(of: operand))
        case .top(let operand):
            found = try concepts(of: operand)
            try spend(found.count)
            found.subtract(edition.descendants(of: found, includingSelf: false))
        case .all(let operands):
            return try operands.reduce(candidates) { try concepts(of: $1, among: $0) }
        case .either(let operands):
            for operand in operands {
                found.formUnion(try concepts(of: operand, among: candidates))
            }
        case .minus(let kept, let removed):
            found = try concepts(of: kept, among: candidates)
            found.subtract(try concepts(of: removed, among: found))
        case .members(let sources):
            for (set, filters) in sources {
                try spend(set.members.count)
                for member in set.members where candidates.contains(member.concept) {
                    if try passes(filters, member) { found.insert(member.concept) }
                }
            }
        case .history(let operand, let associations):
            let targets: ConceptSet = try concepts(of: operand)
            found = targets
            for (set, field) in associations {
                // Only a reference set's first field has an index.
                if field == 0, targets.count < set.members.count / 2 {
                    for target in targets {
                        let rows: [ReferenceSet.Member] = set.members(
                            where: 0, is: .component(edition.id(of: target)))
                        try spend(1 + rows.count)
                        for member in rows where member.isActive { found.insert(member.concept) }
                    }
                    continue
                }
                try spend(set.members.count)
                for member in set.members
                where member.isActive && candidates.contains(member.concept) {
                    guard let target = concept(in: .column(field), of: member) else { continue }
                    if targets.contains(target) { found.insert(member.concept) }
                }
            }
        case .attribute, .group, .conceptFilter, .descriptionFilters:
            for concept in try narrow(candidates, for: plan) where try test(plan, concept) {
                found.insert(concept)
            }
        }
        return found.intersection(candidates)
    }

    func relatives(_ relation: ConstraintSyntax.Relation, of concepts: ConceptSet) throws
        -> ConceptSet
    {
        try spend(concepts.count)
        guard relation.isDirect else {
            return relation.isDownward
                ? edition.descendants(of: concepts, includingSelf: relation.includesSelf)
                : edition.ancestors(of: concepts, includingSelf: relation.includesSelf)
        }
        var found: ConceptSet = relation.includesSelf ? concepts : ConceptSet()
        for concept in concepts {
            let next: [Concept] =
                relation.isDownward ? edition.children(of: concept) : edition.parents(of: concept)
            try spend(next.count)
            for each in next { found.insert(each) }
        }
        return found
    }

    /// Uses the release's indexes to drop candidates that cannot pass a scanned plan.
    private func narrow(_ candidates: ConceptSet, for plan: Plan) throws -> ConceptSet {
        try spend(edition.conceptCount / Self.conceptsPerUnit)
        switch plan {
        case .all(let operands): return try operands.reduce(candidates) { try narrow($0, for: $1) }
        case .group(let cardinality, let inner) where !cardinality.contains(0):
            return try narrow(candidates, for: inner)
        case .attribute(let cardinality, _, let isA, let condition)
        where !cardinality.contains(0) && condition.comparison == .equal:
            // The set of a complex value can cost a scan of the edition.
            let isWorthIt: Bool =
                candidates.count > edition.conceptCount / 4
                && computed.count < ConceptConstraint.keptSetsMax
            guard let plan = condition.concepts, plan.isSimple || isWorthIt else {
                return candidates
            }
            let values: ConceptSet = try concepts(of: plan)
            if case .remembered(let number, _) = plan { computed[number] = values }
            guard isA == nil, values.count < candidates.count else { return candidates }
            var sources = ConceptSet()
            for value in values {
                let rows: [Attribute] = edition.attributes(to: value)
                try spend(1 + rows.count)
                for row in rows { sources.insert(row.source) }
            }
            return sources.intersection(candidates)
        case .descriptionFilters(let filters):
            return try filters.reduce(candidates) { (candidates, filter) in
                guard case .terms(let terms) = filter.condition.value,
                    filter.condition.comparison == .equal
                else { return candidates }
                return try terms.reduce(ConceptSet()) { (found, term) in
                    let prefixes: [[UInt8]] = term.wordPrefixes
                    try spend((1 + prefixes.count) * edition.conceptCount / Self.conceptsPerUnit)
                    return found.union(
                        edition.candidates(withWordPrefixes: prefixes, in: candidates))
                }
            }
        default: return candidates
        }
    }
}
