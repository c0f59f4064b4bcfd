/// Filters, and the forms that read reference sets.
extension ConstraintCompiler {
    private static let referenceSetRoot: UInt64 = 900_000_000_000_455_006
    private static let historicalAssociation: UInt64 = 900_000_000_000_522_004

    private static let memberFields: [String: Plan.Field] = [
        "active": .active, "moduleid": .module, "effectivetime": .effectiveTime,
        "referencedcomponentid": .referencedComponent, "refsetid": .referenceSet,
    ]
    private static let otherFields: [String: Plan.Field] = [
        "definitionstatusid": .definitionStatus, "id": .id, "term": .term, "language": .language,
        "typeid": .type, "dialectid": .dialect,
    ]

    /// Adds `active = true`, unless a filter names that field.
    static func active(_ filters: [Syntax.Filter]) -> [Syntax.Filter] {
        let implied = Syntax.Filter(field: "active", comparison: .equal, value: .booleans([true]))
        return filters.contains { $0.field == "active" } ? filters : [implied] + filters
    }

    /// Compiles filters of concepts or descriptions, whose fields the parser has checked.
    func filters(_ all: [Syntax.Filter]) throws -> [Plan.Filter] {
        try all.map {
            (
                Self.otherFields[$0.field] ?? Self.memberFields[$0.field]!,
                try condition($0.comparison, $0.value)
            )
        }
    }

    func dialect(_ dialect: Syntax.Dialect) throws -> Syntax.Dialect {
        var ids: [UInt64] = []
        if case .identifiers(let named) = dialect.referenceSets { ids = named }
        if case .concepts(let syntax) = dialect.referenceSets {
            ids =
                try Self.named(in: syntax)
                + referenceSets(syntax).filter(\.refersToDescriptions).map(\.id)
        }
        for id in ids where edition.referenceSet(id: id)?.refersToDescriptions != true {
            throw LanguageError(
                .unknownConcept, "The language reference set \(id) is not in \(edition.version)")
        }
        return Syntax.Dialect(
            referenceSets: .identifiers(ids), acceptabilities: dialect.acceptabilities)
    }

    /// The concepts that a constraint lists, as opposed to those that it finds.
    private static func named(in syntax: Syntax) -> [UInt64] {
        switch syntax {
        case .concept(let id): [id]
        case .either(let operands): operands.flatMap(named)
        default: []
        }
    }

    private func referenceSets(_ syntax: Syntax) throws -> [ReferenceSet] {
        if case .concept(let id) = syntax, let set = edition.referenceSet(id: id) { return [set] }
        for id in Self.named(in: syntax) where edition.referenceSet(id: id) == nil {
            // A reference set may have no members yet.
            guard edition.isKind(try edition.knownConcept(id), of: Self.referenceSetRoot) else {
                throw LanguageError(.unknownConcept, "The concept \(id) is not a reference set")
            }
        }
        let plan: Plan = try plan(syntax)
        return try edition.referenceSets.filter {
            try edition.concept(id: $0.id).map { try evaluator.test(plan, $0) } ?? false
        }
    }

    func members(_ syntax: Syntax, _ selected: [String], _ written: [Syntax.Filter]) throws -> Plan
    {
        let sets: [ReferenceSet] = try referenceSets(syntax)
        let named: Set<UInt64> = Set(Self.named(in: syntax))
        // Its file or its extension may have been left out of the import.
        if let id = named.subtracting(sets.map(\.id)).min() {
            throw LanguageError(
                .unknownConcept, "The reference set \(id) has no rows in \(edition.version)")
        }
        for set in sets
        where set.refersToDescriptions && set.members.isEmpty && named.contains(set.id) {
            throw LanguageError(
                .unsupported, "The members of \(set.id) are descriptions, and not concepts")
        }
        var sources: [(set: ReferenceSet, filters: [Plan.Filter])] = sets.map { ($0, []) }
        for filter in Self.active(written) {
            try require(filter.field, for: filter.value, in: sets)
            let condition: Plan.Condition = try condition(filter.comparison, filter.value)
            sources = try sources.compactMap { (set, filters) in
                try evaluator.spend(1 + filters.count)
                return Self.field(filter.field, for: filter.value, in: set).map {
                    (set, filters + [($0, condition)])
                }
            }
        }
        guard let name = selected.first, selected != ["referencedcomponentid"],
            name != "*" || sets.contains(where: { !$0.fields.isEmpty })
        else { return .members(sources) }
        guard selected.count == 1, name != "*" else {
            throw LanguageError(
                .unsupported, "Several fields of a member are not a set of concepts")
        }
        try require(name, for: .concepts(.any), in: sets)
        var found = ConceptSet()
        for (set, filters) in sources {
            guard let field = Self.field(name, for: .concepts(.any), in: set) else { continue }
            for member in set.members where try evaluator.passes(filters, member) {
                if let concept = evaluator.concept(in: field, of: member) { found.insert(concept) }
            }
        }
        return try keep(found)
    }

    private func require(_ name: String, for value: Syntax.Value, in sets: [ReferenceSet]) throws {
        try evaluator.spend(sets.count)
        if sets.isEmpty || sets.contains(where: { Self.field(name, for: value, in: $0) != nil }) {
            return
        }
        throw LanguageError(
            .unsupported, "The reference set has no field '\(name)' of the type that is needed here"
        )
    }

    /// Finds a field that can be compared with `value`.
    private static func field(_ name: String, for value: Syntax.Value, in set: ReferenceSet)
        -> Plan.Field?
    {
        let kinds: [ReferenceSet.Field.Kind] =
            switch value {
            case .concepts: [.component]
            case .terms: [.string]
            default: [.integer, .string]
            }
        if let field = memberFields[name] {
            let isComponent: Bool = field != .active && field != .effectiveTime
            return isComponent == (kinds == [.component]) ? field : nil
        }
        return set.fields.firstIndex { $0.name.lowercased() == name && kinds.contains($0.kind) }
            .map(Plan.Field.column)
    }

    func associations(_ value: Syntax.Value) throws -> [(set: ReferenceSet, target: Int)] {
        let sets: [ReferenceSet]
        if case .identifiers(let ids) = value {
            sets = ids.compactMap(edition.referenceSet)
        } else if case .concepts(let syntax) = value, syntax != .any {
            sets = try referenceSets(syntax)
            try require("targetcomponentid", for: value, in: sets)
        } else {
            try evaluator.spend(edition.referenceSets.count)
            sets = edition.referenceSets.filter { (set: ReferenceSet) -> Bool in
                Association.historical.contains(set.id)
                    || edition.concept(id: set.id).map {
                        edition.isKind($0, of: Self.historicalAssociation)
                    } == true
            }
        }
        return sets.compactMap { (set: ReferenceSet) in
            guard
                case .column(let index) = Self.field(
                    "targetcomponentid", for: .concepts(.any), in: set)
            else { return nil }
            return (set, index)
        }
    }
}
