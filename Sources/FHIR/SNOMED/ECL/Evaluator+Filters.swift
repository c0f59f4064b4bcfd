/// Comparisons of attributes' values and of rows' fields.
extension Evaluator {
    /// A value of another type than the condition's is neither equal nor unequal to it.
    func passes(_ condition: Plan.Condition, _ value: Refinement.Value) throws -> Bool {
        let isEqual: Bool
        switch (value, condition.concepts, condition.value) {
        case (.plain(.concept(let concept)), let plan?, _): isEqual = try test(plan, concept)
        case (.nested(let expression), let plan?, _): isEqual = try test(plan, expression)
        case (.plain(.number(let text)), _, .number): return condition.holds(Double(text))
        case (.plain(.boolean(let flag)), _, .booleans): return condition.holds(flag)
        case (.plain(.string(let text)), _, .terms(let terms)):
            try spend(terms.reduce(0) { $0 + $1.cost })
            isEqual = terms.contains { $0.style == .plain ? $0.text == text : $0.matches(text) }
        default: return false
        }
        return condition.holds(isEqual: isEqual)
    }

    func passes(_ filter: Plan.Filter, _ concept: Concept) throws -> Bool {
        switch filter.field {
        case .active: filter.condition.holds(edition.isActive(concept))
        case .module: try passes(filter.condition, id: edition.module(of: concept))
        case .effectiveTime: try passes(filter.condition, date: edition.effectiveTime(of: concept))
        default: try passes(filter.condition, id: edition.definitionStatus(of: concept))
        }
    }

    func passes(_ filters: [Plan.Filter], _ row: Description) throws -> Bool {
        try filters.allSatisfy { (field, condition) in
            try spend(1)
            switch (field, condition.value) {
            case (.active, _): return condition.holds(row.isActive)
            case (.module, _): return try passes(condition, id: row.module)
            case (.effectiveTime, _): return try passes(condition, date: row.effectiveTime)
            case (.id, _): return try passes(condition, id: row.id)
            case (.type, _): return try passes(condition, id: row.type)
            case (_, .languages(let codes)):
                try spend(codes.count)
                return condition.comparison.holds(row.language.lowercased(), codes)
            case (_, .dialects(let dialects)):
                try spend(dialects.count)
                return condition.holds(
                    isEqual: row.acceptabilities.contains { (id, acceptability) in
                        dialects.contains { $0.accepts(id, acceptability) }
                    })
            default: return try passes(condition, text: row.term)
            }
        }
    }

    func passes(_ filters: [Plan.Filter], _ row: ReferenceSet.Member) throws -> Bool {
        try filters.allSatisfy { (field, condition) in
            try spend(1)
            switch field {
            case .active: return condition.holds(row.isActive)
            case .effectiveTime: return try passes(condition, date: row.effectiveTime)
            case .module: return try passes(condition, id: row.module)
            case .referenceSet: return try passes(condition, id: row.table.id)
            case .column(let index):
                switch row[index] {
                case .component(let id): return try passes(condition, id: id)
                case .integer(let number): return try passes(condition, text: String(number))
                case .string(let text): return try passes(condition, text: text)
                }
            default: return try passes(condition, .plain(.concept(row.concept)))
            }
        }
    }

    /// Returns nil if the field names a component that is not a concept of the edition.
    func concept(in field: Plan.Field, of row: ReferenceSet.Member) -> Concept? {
        if case .column(let index) = field, case .component(let id) = row[index] {
            return edition.concept(id: id)
        }
        return edition.concept(id: field == .module ? row.module : row.table.id)
    }

    private func passes(_ condition: Plan.Condition, id: UInt64) throws -> Bool {
        if case .identifiers(let ids) = condition.value {
            try spend(ids.count / 16)
            return condition.comparison.holds(id, ids)
        }
        guard let concept = edition.concept(id: id) else { return condition.holds(isEqual: false) }
        return try passes(condition, .plain(.concept(concept)))
    }

    /// A row without a date is neither before nor after any date.
    private func passes(_ condition: Plan.Condition, date: Int) throws -> Bool {
        guard case .dates(let dates) = condition.value else { return false }
        try spend(dates.count / 16)
        guard condition.comparison.isOrdering else {
            return condition.comparison.holds(date, dates)
        }
        return date != 0 && condition.comparison.holds(date, dates.filter { $0 != 0 })
    }

    /// RF2 has no columns of decimals, dates or booleans, so those are read from text.
    private func passes(_ condition: Plan.Condition, text: String) throws -> Bool {
        switch condition.value {
        case .terms(let terms):
            try spend(terms.reduce(0) { $0 + $1.cost })
            return condition.holds(isEqual: terms.contains { $0.matches(text) })
        case .number: return condition.holds(Double(text))
        case .booleans: return condition.holds(text == "1" || text == "true")
        default: return try passes(condition, date: Int(text) ?? 0)
        }
    }
}

extension Plan.Condition {
    fileprivate func holds(isEqual: Bool) -> Bool { isEqual == (comparison == .equal) }

    fileprivate func holds(_ flag: Bool) -> Bool {
        guard case .booleans(let accepted) = value else { return false }
        return holds(isEqual: accepted.contains(flag))
    }

    /// Two decimals of up to 15 digits have the same order as their nearest `Double`s.
    fileprivate func holds(_ number: Double?) -> Bool {
        guard let number, case .number(let operand) = value else { return false }
        return comparison.holds(number, [operand])
    }
}

extension ConstraintSyntax.Dialect {
    fileprivate func accepts(_ dialect: UInt64, _ acceptability: UInt64) -> Bool {
        guard case .identifiers(let ids) = referenceSets, ids.contains(dialect) else {
            return false
        }
        return acceptabilities.isEmpty || acceptabilities.contains(acceptability)
    }
}
