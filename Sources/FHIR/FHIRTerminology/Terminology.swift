import JSON

/// Code systems and value sets: the stored ones first, then those built in from R4.
///
/// Methods throw `TerminologyError`, or the error of the source unchanged.
package struct Terminology {
    static let coreCodeSystems = DefinitionTable(CoreCodeSystemTable.text)
    static let coreValueSets = DefinitionTable(CoreValueSetTable.text)

    private let source: any DefinitionSource
    private let cache: TerminologyCache

    /// Receives the number of rules and concepts that are examined. It ends the work by throwing an error other than
    /// `TerminologyError`, which is passed on unchanged.
    package var charge: (Int) throws -> Void = { _ in }

    /// These take precedence, and are not cached.
    package var contained = ContainedTerminology()

    /// - Parameter cache: must only ever be used with sources that hold the same definitions.
    package init(source: any DefinitionSource, cache: TerminologyCache = TerminologyCache()) {
        self.source = source
        self.cache = cache
    }

    /// nil if the codes of the system are not loaded.
    package func codeSystem(_ canonical: Canonical) throws -> CodeSystem? {
        if let local = contained.codeSystems[canonical] { return local }
        return try cache.codeSystems.value(for: canonical) {
            try source.definition("CodeSystem", url: canonical.url, version: canonical.version)
                .flatMap(CodeSystem.init)
                ?? Self.coreCodeSystems.resource(canonical).flatMap(CodeSystem.init)
        }
    }

    package func valueSet(_ canonical: Canonical) throws -> ValueSet? {
        if let local = contained.valueSets[canonical] { return local }
        return try cache.valueSets.value(for: canonical) {
            let stored = try source.definition(
                "ValueSet", url: canonical.url, version: canonical.version)
            return (stored ?? Self.coreValueSets.resource(canonical)).map(ValueSet.init)
        }
    }

    /// Throws `notFound` if the system is not loaded or lacks the code.
    package func lookup(
        system: String, version: String? = nil, code: String
    ) throws -> (system: CodeSystem, concept: CodeSystem.Concept) {
        let codeSystem = try requireCodeSystem(Canonical(url: system, version: version))
        guard let concept = codeSystem.concept(code) else {
            throw TerminologyError(.notFound, "CodeSystem \(system) has no code '\(code)'.")
        }
        return (codeSystem, concept)
    }

    /// The codes that `:below` and `:above` match. Both sets include the code itself. nil if the
    /// system is not loaded, or is loaded in part, so that the sets would be incomplete. Throws `invalid` for a code
    /// that the system lacks, since the codes below it are unknown.
    package func subsumption(
        system: String, code: String
    ) throws -> (descendants: Set<String>, ancestors: Set<String>)? {
        guard let found = try codeSystem(Canonical(system)), found.isComplete else { return nil }
        guard found.concept(code) != nil else {
            let loaded = Canonical(url: found.url, version: found.version)
            throw TerminologyError(.invalid, "CodeSystem \(loaded) has no code '\(code)'.")
        }
        return (found.descendants(of: code).union([code]), found.ancestors(of: code).union([code]))
    }

    func requireCodeSystem(_ canonical: Canonical) throws -> CodeSystem {
        if let found = try codeSystem(canonical) { return found }
        throw TerminologyError.notLoaded("CodeSystem", canonical)
    }

    func requireValueSet(_ canonical: Canonical) throws -> ValueSet {
        if let found = try valueSet(canonical) { return found }
        throw TerminologyError.notLoaded("ValueSet", canonical)
    }
}
