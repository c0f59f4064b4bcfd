import FHIRCore

package struct ExpansionOptions: Sendable {
    /// Keeps the codes whose code or display contains each word, ignoring case and accents.
    package var filter: String?
    package var offset: Int
    /// nil returns all codes, or throws `tooCostly` beyond `TerminologyLimits.pageCodesMax`.
    package var count: Int?
    package var activeOnly = false
    package var excludesAbstract = false

    package init(filter: String? = nil, offset: Int = 0, count: Int? = nil) {
        self.filter = filter
        self.offset = offset
        self.count = count
    }
}

package struct Expansion: Sendable {
    /// The number of codes on all pages.
    package let total: Int
    /// One page, in the order of the definitions.
    package let members: [ValueSetMember]
}

extension Terminology {
    package func expand(url: String, options: ExpansionOptions = .init()) throws -> Expansion {
        try expand(requireValueSet(Canonical(url)), options: options)
    }

    /// Evaluates the compose rules. An expansion in the resource is used if there are no rules or
    /// they cannot be evaluated, unless it is of another release than the loaded one. The result is never partial: a missing code system is an error.
    package func expand(
        _ valueSet: ValueSet, options: ExpansionOptions = .init()
    ) throws -> Expansion {
        guard options.offset >= 0, options.count ?? 0 >= 0 else {
            throw TerminologyError(.invalid, "The offset and the count cannot be negative.")
        }
        let words = Set(StringFolding.fold(options.filter ?? "").split(separator: 0x20))
        var expander = Expander(terminology: self)
        let all = try expander.members(of: valueSet).filter { member in
            if options.activeOnly && member.isInactive { return false }
            if options.excludesAbstract && member.isAbstract { return false }
            if words.isEmpty { return true }
            let text = StringFolding.fold(member.code + " " + (member.display ?? ""))
            return words.allSatisfy { word in
                text.indices.contains { text[$0...].starts(with: word) }
            }
        }
        let page = all.dropFirst(options.offset).prefix(options.count ?? all.count)
        guard page.count <= TerminologyLimits.pageCodesMax else {
            throw TerminologyError(
                .tooCostly,
                "ValueSet \(valueSet.label) has \(all.count) codes, and a response holds at most "
                    + "\(TerminologyLimits.pageCodesMax). Use filter, or count and offset.")
        }
        return Expansion(total: all.count, members: Array(page))
    }
}

/// The state of one expansion (R4 "ValueSet", "Composition Rules").
private struct Expander {
    let terminology: Terminology
    var trail = ImportTrail()
    var steps = 0

    mutating func members(of valueSet: ValueSet) throws -> [ValueSetMember] {
        let stored = valueSet.isExpansionComplete ? valueSet.expansion?.members : nil
        var found: [ValueSetMember] = []
        var skipped: Set<ValueSetMember.Key> = []
        do {
            guard !valueSet.includes.isEmpty else {
                throw TerminologyError(
                    .notSupported,
                    "ValueSet \(valueSet.label) has neither compose rules nor a full expansion.")
            }
            for rule in valueSet.excludes {
                skipped.formUnion(try members(of: rule, in: valueSet).map { $0.key })
            }
            for rule in valueSet.includes { found += try members(of: rule, in: valueSet) }
        } catch let error as TerminologyError where error.kind != .tooCostly {
            guard let stored else { throw error }
            if let loaded = try otherRelease(than: valueSet, stored) {
                throw TerminologyError(
                    error.kind,
                    "\(error.message) The expansion stored in ValueSet \(valueSet.label) is not of the loaded CodeSystem \(loaded)."
                )
            }
            try charge(stored.count)
            (found, skipped) = (stored, [])
        }
        return found.filter {
            !(valueSet.excludesInactive && $0.isInactive) && skipped.insert($0.key).inserted
        }
    }

    /// A loaded code system that the rules follow, and that the stored expansion does not name as its source.
    private func otherRelease(than valueSet: ValueSet, _ stored: [ValueSetMember]) throws
        -> Canonical?
    {
        var systems: Set<String> = []
        for rule in valueSet.includes + valueSet.excludes where rule.listed == nil {
            if let system = rule.system {
                if system.version == nil { systems.insert(system.url) }
            } else {
                systems.formUnion(stored.lazy.map(\.system))
            }
        }
        for url in systems.sorted() {
            guard let system = try terminology.codeSystem(Canonical(url)),
                system.version != nil || system.isComplete
            else { continue }
            let loaded = Canonical(url: url, version: system.version)
            // R4's own systems do not change.
            if !valueSet.expandedFrom.contains(loaded),
                Terminology.coreCodeSystems.resource(loaded) == nil
            {
                return loaded
            }
        }
        return nil
    }

    private mutating func members(
        of rule: ValueSet.Rule, in valueSet: ValueSet
    ) throws -> [ValueSetMember] {
        var found = try rule.system.map { try members(of: rule, system: $0) }
        for reference in rule.imports {
            let next = try trail.enter(reference, from: valueSet, in: terminology)
            defer { trail.leave() }
            let imported = try members(of: next)
            try charge(imported.count)
            let keys = Set(imported.map { $0.key })
            found = found?.filter { keys.contains($0.key) } ?? imported
        }
        guard let found else { throw TerminologyError.emptyRule(in: valueSet) }
        return found
    }

    private mutating func members(
        of rule: ValueSet.Rule, system canonical: Canonical
    ) throws -> [ValueSetMember] {
        if let listed = rule.listed {
            try charge(listed.members.count)
            let system = try terminology.codeSystem(canonical)
            return listed.members.map { entry in
                system?.concept(entry.code)
                    .map { ValueSetMember(system: canonical.url, concept: $0, listed: entry) }
                    ?? entry
            }
        }
        let system = try terminology.requireCodeSystem(canonical)
        guard system.isComplete else { throw TerminologyError.incomplete(canonical) }
        try charge(system.concepts.count * (1 + rule.filters.count))
        var examined = 0
        let predicates = try rule.filters.map { try $0.predicate(in: system, steps: &examined) }
        try terminology.charge(examined)
        return system.concepts.filter { concept in predicates.allSatisfy { $0(concept) } }
            .map { ValueSetMember(system: canonical.url, concept: $0) }
    }

    private mutating func charge(_ count: Int) throws {
        try terminology.charge(count)
        steps += count
        guard steps <= TerminologyLimits.expansionStepsMax else {
            throw TerminologyError(
                .tooCostly,
                "The expansion examines more than \(TerminologyLimits.expansionStepsMax) "
                    + "concepts. Use a value set with fewer rules.")
        }
    }
}

extension TerminologyError {
    static func incomplete(_ system: Canonical) -> Self {
        Self(.notFound, "CodeSystem \(system) is loaded only in part.")
    }

    static func emptyRule(in valueSet: ValueSet) -> Self {
        Self(.invalid, "A rule of ValueSet \(valueSet.label) has no system and no value set.")
    }
}
