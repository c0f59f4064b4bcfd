extension ConceptExpression {
    package enum Subsumption: Sendable { case equivalent, subsumes, subsumedBy, notSubsumed }

    /// Compares the structures of two expressions and of their concepts' definitions.
    ///
    /// - Throws: `LanguageError` of kind `undecidable` if neither is found to subsume the other,
    ///   unless both are concepts. The release's OWL axioms might still relate them.
    package func subsumption(of other: ConceptExpression, in edition: Edition, charge: Charge)
        throws -> Subsumption
    {
        try Evaluator.run(in: edition, charge) {
            switch (try $0.subsumes(self, other), try $0.subsumes(other, self)) {
            case (true, true): return .equivalent
            case (true, false): return .subsumes
            case (false, true): return .subsumedBy
            case (false, false):
                if concept != nil, other.concept != nil { return .notSubsumed }
                throw LanguageError(
                    .undecidable,
                    "Only a classifier can tell whether one of \(text(in: edition)) and "
                        + "\(other.text(in: edition)) subsumes the other")
            }
        }
    }

    /// Returns the long normal form: the proximal primitive supertypes, and every attribute that is
    /// not redundant, with its value in normal form too.
    package func normalForm(in edition: Edition, charge: Charge) throws -> ConceptExpression {
        try Evaluator.run(in: edition, charge) { try $0.normalForm(of: self, inside: []) }
    }
}

/// Structural subsumption. It finds only true subsumptions, but misses those that follow from
/// general concept inclusions and property chains.
extension Evaluator {
    private typealias Group = ArraySlice<Refinement>

    func subsumes(_ upper: ConceptExpression, _ lower: ConceptExpression) throws -> Bool {
        try spend(1 + upper.focus.count * lower.focus.count)
        guard !upper.isSubtype else { return false }
        func isAbove(_ concept: Concept) -> Bool {
            lower.focus.contains { edition.subsumes(concept, $0) }
        }
        let unmet: [Concept] = upper.focus.filter { !isAbove($0) }
        // The release is classified, so one concept has no other supertypes than its ancestors.
        guard unmet.isEmpty || lower.concept == nil, !unmet.contains(where: isPrimitive),
            try primitives(above: unmet).allSatisfy(isAbove)
        else { return false }
        let needed: [Group] = try upper.attributes[...].groups + inheritedGroups(of: unmet)
        guard !needed.isEmpty else { return true }
        let present: [Group] = try lower.attributes[...].groups + inheritedGroups(of: lower.focus)
        return try needed.allSatisfy { group in try present.contains { try subsumes(group, $0) } }
    }

    private func subsumes(_ upper: Group, _ lower: Group) throws -> Bool {
        try upper.allSatisfy { each in try lower.contains { try subsumes(each, $0) } }
    }

    private func subsumes(_ upper: Refinement, _ lower: Refinement) throws -> Bool {
        try spend(1)
        guard edition.subsumes(upper.type, lower.type) else { return false }
        if let upper = upper.value.expression, let lower = lower.value.expression {
            return try subsumes(upper, lower)
        }
        if case (.plain(.number(let left)), .plain(.number(let right))) = (upper.value, lower.value)
        {
            return Double(left) == Double(right)
        }
        return upper.value == lower.value
    }

    private func isPrimitive(_ concept: Concept) -> Bool {
        edition.definitionStatus(of: concept) != SCTID.defined
            || edition.parents(of: concept).isEmpty
    }

    /// Returns the first primitive concept on each path that leads up from these concepts.
    private func primitives(above concepts: [Concept]) throws -> [Concept] {
        try reach(from: concepts) { isPrimitive($0) ? [] : edition.parents(of: $0) }
            .filter(isPrimitive)
    }

    private func inheritedGroups(of concepts: [Concept]) throws -> [Group] {
        try concepts.flatMap { try refinements(of: $0)[...].groups }
    }

    /// Drops each item that says no more than another. Of equivalent items, the first stays.
    private func mostSpecific<T>(_ items: [T], _ subsumes: (T, T) throws -> Bool) throws -> [T] {
        try items.reduce(into: []) { (kept: inout [T], item: T) in
            try spend(kept.count)
            guard try !kept.contains(where: { try subsumes(item, $0) }) else { return }
            try kept.removeAll { try subsumes($0, item) }
            kept.append(item)
        }
    }

    /// Returns the expression's own and inherited attributes, without the redundant ones.
    ///
    /// An attribute that is written outside a group gets a group of its own, unless the concept
    /// model forbids that (Postcoordination Guide, "classifiable form").
    func definition(of expression: ConceptExpression) throws -> [Refinement] {
        var own: [Group] = expression.attributes[...].groups
        for index in own.indices {
            guard var only = own[index].first, only.group == 0, try isGrouped(only.type) else {
                continue
            }
            only.group = 1
            own[index] = [only]
        }
        let all: [Group] = try (inheritedGroups(of: expression.focus) + own).map {
            try mostSpecific(Array($0), subsumes)[...]
        }
        let numbered: [Refinement] = try mostSpecific(all, subsumes).enumerated().flatMap {
            (index, group) in
            group.map {
                Refinement(type: $0.type, group: $0.group == 0 ? 0 : index + 1, value: $0.value)
            }
        }
        return numbered.sorted { $0.group < $1.group }
    }

    /// - Parameter outer: The values that this one is inside. Definitions can refer to each other,
    ///   so a value that recurs or is nested too deeply stays as it is.
    fileprivate func normalForm(of expression: ConceptExpression, inside outer: [ConceptExpression])
        throws -> ConceptExpression
    {
        guard outer.count < LanguageScanner.nestingMax, !outer.contains(expression) else {
            return expression
        }
        var normal: ConceptExpression = expression
        normal.focus = try mostSpecific(primitives(above: expression.focus), edition.subsumes)
            .sorted { edition.id(of: $0) < edition.id(of: $1) }
        normal.attributes = try definition(of: expression).map { (each: Refinement) in
            guard let value = each.value.expression else { return each }
            let nested: ConceptExpression = try normalForm(of: value, inside: outer + [expression])
            return Refinement(type: each.type, group: each.group, value: Refinement.Value(nested))
        }
        normal.attributes.sort {
            ($0.group, edition.id(of: $0.type)) < ($1.group, edition.id(of: $1.type))
        }
        return normal
    }
}
