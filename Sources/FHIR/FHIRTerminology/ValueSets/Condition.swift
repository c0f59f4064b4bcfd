import SNOMED

/// A compiled filter. It can test one code without computing its set.
indirect enum Condition: Sendable {
    /// The concepts and their descendants.
    case below([Concept])
    case above([Concept])
    case children(of: [Concept])
    case active
    /// These concepts, and the members of these sets.
    case among(Set<Concept>, referenceSets: [ReferenceSet] = [])
    case constraint(ConceptConstraint)
    case test(@Sendable (Concept, Charge) throws -> Bool)
    case not(Condition)
    /// All concepts pass.
    case expressions(areAllowed: Bool)

    func negated(if isNegated: Bool) -> Condition { isNegated ? .not(self) : self }

    /// Whether its set is found by testing each candidate.
    var scans: Bool { if case .test = self { true } else { false } }

    func holds(for concept: Concept, in vocabulary: any Vocabulary, charge: Charge) throws -> Bool {
        switch self {
        case .below(let roots):
            try roots.contains { try vocabulary.subsumes($0, concept, charge: charge) }
        case .above(let roots):
            try roots.contains { try vocabulary.subsumes(concept, $0, charge: charge) }
        case .children(let roots): vocabulary.parents(of: concept).contains { roots.contains($0) }
        case .active: vocabulary.active.contains(concept)
        case .among(let others, let sets):
            others.contains(concept) || sets.contains { $0.contains(concept) }
        case .constraint(let constraint): try constraint.contains(concept, charge: charge)
        case .test(let test): try test(concept, charge)
        case .not(let other): try !other.holds(for: concept, in: vocabulary, charge: charge)
        case .expressions: true
        }
    }

    func holds(for expression: ConceptExpression, in edition: Edition, charge: Charge) throws
        -> Bool
    {
        func subsumes(_ a: ConceptExpression, _ b: ConceptExpression) throws -> Bool {
            do {
                let outcome = try a.subsumption(of: b, in: edition, charge: charge)
                return outcome == .subsumes || outcome == .equivalent
            } catch let error as LanguageError where error.kind == .undecidable {
                return false
            }
        }
        func meets(_ constraint: ConceptConstraint) throws -> Bool {
            do {
                return try constraint.contains(expression, charge: charge)
            } catch let error as LanguageError {
                throw TerminologyError(.notSupported, "cannot-determine", "\(error).")
            }
        }
        return switch self {
        case .below(let roots): try roots.contains { try subsumes(.init($0), expression) }
        case .above(let roots): try roots.contains { try subsumes(expression, .init($0)) }
        case .constraint(let constraint): try meets(constraint)
        case .not(let other): try !other.holds(for: expression, in: edition, charge: charge)
        case .expressions(let areAllowed): areAllowed
        case .active: expression.focus.allSatisfy(edition.isActive)
        case .children, .among, .test: false
        }
    }

    /// Returns the candidates for which the condition holds.
    func select(from candidates: ConceptSet, in vocabulary: any Vocabulary, charge: Charge) throws
        -> ConceptSet
    {
        try charge(vocabulary.setSteps)
        var found = ConceptSet()
        switch self {
        case .below(let roots):
            for root in roots {
                found.formUnion(try vocabulary.descendants(of: root, charge: charge))
            }
        case .above(let roots):
            for root in roots {
                let above = try vocabulary.closure(
                    of: root, along: vocabulary.parents, charge: charge)
                found.formUnion(ConceptSet(above))
            }
        case .children(let roots):
            let children: [Concept] = roots.flatMap { vocabulary.children(of: $0) }
            try charge(children.count)
            found = ConceptSet(children)
        case .active: found = vocabulary.active
        case .among(let others, let sets):
            found = ConceptSet(others)
            for set in sets {
                try charge(set.members.count)
                found.formUnion(set.concepts)
            }
        case .constraint(let constraint): found = try constraint.concepts(charge: charge)
        case .test(let test):
            try charge(candidates.count)
            for concept in candidates where try test(concept, charge) { found.insert(concept) }
        case .not(let other):
            return candidates.subtracting(
                try other.select(from: candidates, in: vocabulary, charge: charge))
        case .expressions: return candidates
        }
        return found.intersection(candidates)
    }
}

extension Edition {
    /// The concepts that the historical associations of a retired concept lead to.
    func successors(of concept: Concept) -> [Concept] {
        isActive(concept) ? [] : associations(from: concept).map(\.target)
    }
}
