package enum Membership: Equatable, Sendable {
    case member
    case notMember
    /// A needed definition is not loaded or cannot be evaluated. The text gives the reason.
    case unknown(String)
}

extension Terminology {
    /// Tests one code without expanding the value set. Throws only the errors of the source.
    ///
    /// - Parameters:
    ///   - system: nil for an element of type `code`, which matches any system of the value set.
    ///   - valueSet: a canonical URL, with or without a version.
    ///   - allowsAbstract: abstract codes cannot be used in a resource, so by default they are
    ///     not members.
    package func contains(
        system: String?, code: String, valueSet: String, allowsAbstract: Bool = false
    ) throws -> Membership {
        guard let found = try self.valueSet(Canonical(valueSet)) else {
            return .unknown(TerminologyError.notLoaded("ValueSet", Canonical(valueSet)).message)
        }
        var search = MemberSearch(terminology: self, system: system, version: nil, code: code)
        do {
            let members = try search.members(of: found)
            return members.contains { allowsAbstract || !$0.isAbstract } ? .member : .notMember
        } catch let error as TerminologyError {
            return .unknown(error.message)
        }
    }
}

/// Finds one code in a value set. A rule that cannot be evaluated is an error only if the result
/// depends on it.
struct MemberSearch {
    let terminology: Terminology
    let system: String?
    /// The version of the code system that the code is from, if the caller states one.
    let version: String?
    let code: String
    var trail = ImportTrail()

    /// The entries with the code. There can be one per system if `system` is nil.
    mutating func members(of valueSet: ValueSet) throws -> [ValueSetMember] {
        let stored = (valueSet.expansion?.byCode[code] ?? []).filter {
            system == nil || $0.system == system
        }
        try terminology.charge(1 + stored.count)
        if valueSet.includes.isEmpty {
            if !stored.isEmpty || valueSet.expansion != nil && valueSet.isExpansionComplete {
                return stored
            }
            throw TerminologyError(
                .notSupported,
                "ValueSet \(valueSet.label) has neither compose rules nor a full expansion.")
        }
        do {
            return try composedMembers(of: valueSet)
        } catch is TerminologyError where !stored.isEmpty {
            // The expansion may be older than the code system, so only a hit in it is conclusive.
            return stored
        }
    }

    private mutating func composedMembers(of valueSet: ValueSet) throws -> [ValueSetMember] {
        var found: [ValueSetMember] = []
        var failure: TerminologyError?
        for rule in valueSet.includes where found.isEmpty || system == nil {
            do {
                found += try members(of: rule, in: valueSet)
            } catch let error as TerminologyError {
                failure = failure ?? error
            }
        }
        found.removeAll { valueSet.excludesInactive && $0.isInactive }
        for rule in valueSet.excludes where !found.isEmpty || failure != nil {
            let excluded = try members(of: rule, in: valueSet)
            if system != nil, !excluded.isEmpty { return [] }
            found.removeAll { member in excluded.contains { $0.system == member.system } }
        }
        if found.isEmpty, let failure { throw failure }
        return found
    }

    private mutating func members(
        of rule: ValueSet.Rule, in valueSet: ValueSet
    ) throws -> [ValueSetMember] {
        try terminology.charge(1)
        var found: [ValueSetMember]?
        var failure: TerminologyError?
        do {
            found = try rule.system.map { try member(of: rule, system: $0).map { [$0] } ?? [] }
        } catch let error as TerminologyError {
            failure = error
        }
        for reference in rule.imports where found?.isEmpty != true {
            do {
                let next = try trail.enter(reference, from: valueSet, in: terminology)
                defer { trail.leave() }
                let imported = try members(of: next)
                found = found?.filter { one in imported.contains { $0.key == one.key } } ?? imported
            } catch let error as TerminologyError {
                failure = failure ?? error
            }
        }
        if found?.isEmpty != true, let failure { throw failure }
        guard let found else { throw TerminologyError.emptyRule(in: valueSet) }
        return found
    }

    private func member(of rule: ValueSet.Rule, system named: Canonical) throws -> ValueSetMember? {
        guard system == nil || system == named.url,
            version == nil || named.version == nil || version == named.version
        else { return nil }
        let canonical = Canonical(url: named.url, version: named.version ?? version)
        if let listed = rule.listed {
            let concept = try terminology.codeSystem(canonical)?.concept(code)
            let entry = (listed.byCode[code] ?? listed.byCode[concept?.code ?? code])?.first
            guard let entry, let concept else { return entry }
            return ValueSetMember(system: named.url, concept: concept, listed: entry)
        }
        let codeSystem = try terminology.requireCodeSystem(canonical)
        // A fragment can lack the code, and can lack the links that a filter follows.
        let concept = codeSystem.concept(code)
        guard codeSystem.isComplete || concept != nil && rule.filters.isEmpty else {
            throw TerminologyError.incomplete(canonical)
        }
        guard let concept else { return nil }
        for filter in rule.filters {
            var steps = 0
            let passes = try filter.predicate(in: codeSystem, only: concept, steps: &steps)
            try terminology.charge(steps)
            guard passes(concept) else { return nil }
        }
        return ValueSetMember(system: named.url, concept: concept)
    }
}
