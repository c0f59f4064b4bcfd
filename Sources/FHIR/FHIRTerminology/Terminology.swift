import JSON
import SNOMED

/// Code systems and value sets: those of the request first, then the editions of the release, the
/// stored ones, and those built in from R4.
///
/// Methods throw `TerminologyError`, or the error of the source unchanged.
package struct Terminology {
    static let coreCodeSystems = DefinitionTable(CoreCodeSystemTable.text)
    static let coreValueSets = DefinitionTable(CoreValueSetTable.text)
    private static let builtIn = DefinitionCache<Bool>()

    let source: any DefinitionSource
    private let cache: TerminologyCache

    /// Receives the number of rules and concepts that are examined. It ends the work by throwing an error other than
    /// `TerminologyError`, which is passed on unchanged.
    package var charge: (Int) throws -> Void = { _ in }

    /// These take precedence, and are not cached.
    package var contained = ContainedTerminology()

    var settings = Settings()

    /// - Parameter cache: must only ever be used with sources that hold the same stored
    ///   definitions. Their releases may differ.
    package init(source: any DefinitionSource, cache: TerminologyCache = TerminologyCache()) {
        self.source = source
        self.cache = cache
    }

    /// Returns a copy whose work is also bound by `TerminologyLimits.stepsMax`.
    func metered() -> Self {
        var (copy, meter): (Self, Meter) = (self, Meter())
        copy.charge = { [charge] in
            try charge($0)
            try meter.charge($0)
        }
        return copy
    }

    // MARK: Code systems

    /// Whether a code system is loaded in full and lacks the code.
    package func lacks(_ code: String, in canonical: Canonical) throws -> Bool {
        try lexicon(canonical)?.member(code, charge: charge).isInvalid == true
    }

    /// Returns nil if the codes of the system are not loaded.
    func vocabulary(_ canonical: Canonical) throws -> (any Vocabulary)? {
        if contained.codeSystem(canonical) == nil, Canonical.isOfRelease(canonical.url),
            let release = try source.release(),
            let edition = release.edition(system: canonical.url),
            let found = EditionVocabulary(edition, version: canonical.version, cache: .of(release))
        {
            return found
        }
        return try codeSystem(canonical).flatMap { $0.about.content == "supplement" ? nil : $0 }
    }

    /// Finds a CodeSystem resource, which may be a supplement.
    func codeSystem(_ canonical: Canonical) throws -> CodeSystem? {
        if let local = contained.codeSystem(canonical) { return local }
        return try cache.codeSystems.value(for: canonical) {
            let exact: Canonical =
                try canonical.best(of: canonical.hasWildcard ? source.codeSystems() : [], \.self)
                ?? canonical
            return try source.definition("CodeSystem", url: exact.url, version: exact.version)
                .flatMap(CodeSystem.init)
                ?? Self.coreCodeSystems.resource(exact).flatMap(CodeSystem.init)
        }
    }

    /// Whether this is a version of a code system that R4 defines, and so never changes.
    static func isBuiltIn(_ system: Canonical) -> Bool {
        coreCodeSystems.has(system.url)
            && builtIn.value(for: system) { coreCodeSystems.resource(system) != nil } == true
    }

    /// Throws unless all are loaded.
    func supplements(_ names: [Canonical]) throws -> [CodeSystem] {
        try names.map { name in
            if let found = try codeSystem(name), found.base != nil { return found }
            throw TerminologyError(.notFound, "The supplement \(name) is not loaded.")
        }
    }

    /// Adds those of the named and the global supplements that are of this code system.
    func lexicon(_ vocabulary: any Vocabulary, supplements named: [CodeSystem]) throws -> Lexicon {
        let system: Canonical = vocabulary.about.canonical
        var found: [CodeSystem] = []
        try charge(named.count + contained.globalSupplements.count)
        for (index, supplement) in (named + contained.globalSupplements).enumerated() {
            guard let base = supplement.base, base.url == system.url else { continue }
            let own: Canonical = supplement.about.canonical
            if system.fits(base) {
                if found.contains(where: { $0.about.canonical.url == own.url }) {
                    continue
                }
                found.append(supplement)
            } else if index < named.count {
                throw TerminologyError(.notFound, "The supplement \(own) is not for \(system).")
            }
        }
        return Lexicon(vocabulary, supplements: found)
    }

    /// Finds a code system as the request's parameters choose and supplement it.
    func lexicon(_ canonical: Canonical) throws -> Lexicon? {
        let named: [CodeSystem] = try supplements(settings.values("useSupplement"))
        let chosen = Canonical(
            url: canonical.url, version: settings.version(for: canonical).version)
        return try vocabulary(chosen).map { try lexicon($0, supplements: named) }
    }

    // MARK: Value sets

    enum ValueSetReference {
        case named(Canonical)
        /// With a key, the result is cached under it.
        case given(key: String?, () -> ValueSet)
    }

    func valueSet(_ canonical: Canonical) throws -> ValueSet? {
        if let local = contained.valueSet(canonical) { return local }
        return try cache.valueSets.value(for: canonical) {
            let stored = try source.definition(
                "ValueSet", url: canonical.url, version: canonical.version)
            return (stored ?? Self.coreValueSets.resource(canonical)).map(ValueSet.init)
                ?? ValueSet(implicit: canonical)
        }
    }

    func composition(_ reference: ValueSetReference) throws -> Composition {
        var fresh: (composition: Composition, usesRelease: Bool)?
        func compose() throws -> Composition {
            if let fresh { return fresh.composition }
            let root: ValueSet
            switch reference {
            case .given(_, let make): root = make()
            case .named(let name):
                let canonical: Canonical = settings.completing(valueSet: name)
                guard let found = try valueSet(canonical) else {
                    throw TerminologyError.notLoaded("ValueSet", canonical)
                }
                root = found
            }
            var composer = Composer(self)
            let composition: Composition = try composer.compose(root)
            fresh = (composition, composer.usesRelease)
            return composition
        }
        let name: (text: String?, kind: String) =
            switch reference {
            case .named(let canonical): (canonical.description, "n")
            case .given(let key, _): (key, "g")
            }
        guard let text = name.text, !contained.hasDefinitions else { return try compose() }
        let key = Canonical(url: text, version: cache.number + name.kind + settings.key)
        let isPlain: Bool = settings.entries.isEmpty && settings.stated == nil
        let independent: Composition? = try (isPlain ? cache.compositions : cache.variants).value(
            for: key
        ) {
            let composition: Composition = try compose()
            return fresh?.usesRelease == true ? nil : composition
        }
        if let independent { return independent }
        let owner: ReleaseCache = try source.release().map(ReleaseCache.of) ?? cache.withoutRelease
        return try owner.compositions.value(for: key, load: compose) ?? compose()
    }
}
