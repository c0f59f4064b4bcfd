/// Tests of a post-coordinated expression against a constraint.
///
/// An expression is a member, a child or a parent, and has descriptions, only through a concept
/// that is equivalent to it.
extension Evaluator {
    func test(_ plan: Plan, _ expression: ConceptExpression) throws -> Bool {
        if let concept = expression.concept { return try test(plan, concept) }
        try spend(1)
        switch plan {
        case .any: return true
        case .all(let operands): return try operands.allSatisfy { try test($0, expression) }
        case .either(let operands): return try operands.contains { try test($0, expression) }
        case .minus(let kept, let removed):
            return try test(kept, expression) && !test(removed, expression)
        case .remembered(_, let operand), .history(let operand, _):
            return try test(operand, expression)
        case .attribute, .group: return try holds(plan, definition(of: expression)[...])
        case .listed(let concepts):
            return try concepts.contains {
                try subsumes(ConceptExpression($0), expression)
                    && subsumes(expression, ConceptExpression($0))
            }
        case .related(let relation, let operand) where !relation.isDirect:
            func relates(_ concept: Concept) throws -> Bool {
                let other = ConceptExpression(concept)
                let (upper, lower) = relation.isDownward ? (other, expression) : (expression, other)
                return try subsumes(upper, lower)
                    && (relation.includesSelf || !subsumes(lower, upper))
            }
            if case .listed(let concepts) = operand { return try concepts.contains(where: relates) }
            return try supertypes(of: expression).contains { try test(operand, $0) && relates($0) }
        default:
            let equivalent: Concept? = try supertypes(of: expression).first {
                try subsumes(expression, ConceptExpression($0))
            }
            if let equivalent { return try test(plan, equivalent) }
            guard case .kept = plan else { return false }
            throw LanguageError(
                .undecidable,
                "Only a classifier can test \(expression.text(in: edition)) against a reverse or "
                    + "dotted attribute, a selected field, or the bottom or ancestors of a set")
        }
    }

    /// Walks down from the ancestors of the focus, for as long as concepts subsume the expression.
    private func supertypes(of expression: ConceptExpression) throws -> [Concept] {
        if let known = classified[expression] { return known }
        let found: [Concept] = try reach(from: reach(from: expression.focus, by: edition.parents)) {
            try edition.children(of: $0).filter { try subsumes(ConceptExpression($0), expression) }
        }
        classified[expression] = found
        return found
    }
}
