import JSON
import SNOMED

/// Resolves the rules of one value set and its imports, within `TerminologyLimits`.
struct Composer {
    private let terminology: Terminology
    private var settings: Settings
    private var supplements: [CodeSystem] = []
    private var open: [String] = []
    private var importCount: Int = 0
    /// Whether the result depends on which release is loaded.
    private(set) var usesRelease: Bool = false

    init(_ terminology: Terminology) {
        (self.terminology, settings) = (terminology, terminology.settings)
    }

    mutating func compose(_ valueSet: ValueSet) throws -> Composition {
        try settings.add(valueSet.parameters)
        supplements = try terminology.supplements(settings.values("useSupplement"))

        return try compose(valueSet, in: valueSet)
    }

    /// - Parameter container: the resource that references such as `#id` look into.
    private mutating func compose(_ valueSet: ValueSet, in container: ValueSet) throws
        -> Composition
    {
        let named: [String] = valueSet.resource.extensions("/valueset-supplement")
            .compactMap(\.valueText)
        supplements += try terminology.supplements(named.map(Canonical.init))
        var (includes, excludes): ([Composition.Clause], [Composition.Clause]) = ([], [])
        for (index, rule) in valueSet.includes.enumerated() {
            includes.append(try clause(rule, at: "include[\(index)]", in: container))
        }
        // Successors must not widen an exclusion.
        let followsHistory: Bool = settings.followsHistory
        settings.followsHistory = false
        defer { settings.followsHistory = followsHistory }
        for (index, rule) in valueSet.excludes.enumerated() {
            excludes.append(try clause(rule, at: "exclude[\(index)]", in: container))
        }
        var failure: TerminologyError? = (excludes + includes).lazy.compactMap(Self.failure).first
        if includes.isEmpty {
            failure = TerminologyError(
                .notSupported, "vs-invalid",
                "ValueSet \(valueSet.label) has neither compose rules nor a full expansion.")
        }
        var stored: StoredExpansion? = failure == nil ? nil : StoredExpansion(of: valueSet.resource)
        if let loaded = try stored.flatMap({ try otherRelease(than: $0, includes + excludes) }) {
            failure?.message +=
                " The expansion stored in ValueSet \(valueSet.label) is not of the loaded CodeSystem \(loaded)."
            stored = nil
        }
        return Composition(
            valueSet, includes: includes, excludes: excludes, failure: failure, stored: stored,
            versionsMatch: settings.values("versionsMatch").first.map { $0.url == "true" })
    }

    private static func failure(of clause: Composition.Clause) -> TerminologyError? {
        if let failure = clause.failure { return failure }
        for result in clause.imports {
            switch result {
            case .failure(let error): return error
            case .success(let other):
                if let failure = other.failure, other.stored?.isComplete != true { return failure }
            }
        }
        return nil
    }

    /// A loaded code system that the rules follow, and that the expansion does not name as its source.
    private mutating func otherRelease(
        than stored: StoredExpansion, _ clauses: [Composition.Clause]
    )
        throws -> Canonical?
    {
        let followed: [String] = clauses.filter { $0.rule.listed == nil }.flatMap { clause in
            guard let system = clause.system else { return stored.systems }
            return system.version == nil || Canonical.isOfRelease(system.url) ? [system.url] : []
        }
        for url in followed.distinct {
            guard let about = try vocabulary(Canonical(url: url, version: nil))?.about,
                about.canonical.version != nil || about.isComplete
            else { continue }
            let loaded: Canonical = about.canonical
            // R4's own systems do not change.
            if Terminology.isBuiltIn(loaded) { continue }
            if !stored.sources.contains(where: { $0.fits(loaded) && loaded.fits($0) }) {
                return loaded
            }
        }
        return nil
    }

    private mutating func vocabulary(_ canonical: Canonical) throws -> (any Vocabulary)? {
        if Canonical.isOfRelease(canonical.url) { usesRelease = true }
        return try terminology.vocabulary(canonical)
    }

    private mutating func clause(_ rule: ValueSet.Rule, at path: String, in container: ValueSet)
        throws -> Composition.Clause
    {
        var clause = Composition.Clause(rule: rule)
        for reference in rule.imports {
            clause.imports.append(try follow(reference, in: container))
        }
        guard var system = rule.system else {
            if rule.imports.isEmpty || rule.listed != nil || !rule.filters.isEmpty {
                clause.failure = TerminologyError(
                    .invalid, "vs-invalid", at: "ValueSet.compose.\(path)",
                    "A rule of ValueSet \(container.label) has no system, so it must name value sets and nothing else."
                )
            }
            return clause
        }
        (system.version, clause.parameter) = settings.version(for: system)
        clause.system = system
        let stated: Canonical? = settings.stated.flatMap { $0.fits(system) ? $0 : nil }
        guard let found = try stated.flatMap({ try vocabulary($0) }) ?? vocabulary(system) else {
            // A list needs no code system.
            if rule.listed == nil || !rule.filters.isEmpty {
                clause.failure = .notLoaded("CodeSystem", system)
            }
            return clause
        }
        let lexicon: Lexicon = try terminology.lexicon(found, supplements: supplements)
        clause.lexicon = lexicon
        if settings.followsHistory, let edition = (found as? EditionVocabulary)?.edition {
            for concept in (rule.listed ?? []).compactMap({ found.concept($0.text ?? "") }) {
                let all: Set<Concept> = try found.closure(
                    of: concept, along: edition.successors, charge: terminology.charge)
                for other in all.sorted() { clause.rule.list(edition.code(of: other)) }
            }
        }
        clause.versionFault = settings.fault(in: found.about.canonical)
        try terminology.charge(rule.listings.count)
        for listing in rule.listed ?? [] {
            let member: Member = try lexicon.member(listing.text ?? "", charge: terminology.charge)
            if member.normalCode != member.code { clause.respelled[member.normalCode] = listing }
        }
        // A fragment can lack the links that a filter follows.
        if !found.about.isComplete, !rule.filters.isEmpty { clause.failure = .incomplete(system) }
        for (index, filter) in rule.filters.enumerated() where clause.failure == nil {
            do {
                clause.conditions += try filter.conditions(
                    in: lexicon, followsHistory: settings.followsHistory, charge: terminology.charge
                )
            } catch let error as TerminologyError where error.kind != .tooCostly {
                let place: String = "ValueSet.compose.\(path).filter[\(index)]"
                clause.failure = error.kind == .codeInvalid ? error : error.at(place)
            }
        }
        clause.conditions.sort { !$0.scans && $1.scans }
        return clause
    }

    private mutating func follow(_ reference: String, in container: ValueSet) throws
        -> Result<Composition, TerminologyError>
    {
        importCount += 1
        guard open.count < TerminologyLimits.importDepthMax,
            importCount <= TerminologyLimits.importsMax
        else {
            throw TerminologyError(
                .tooCostly,
                "ValueSet \(container.label) exceeds the limit of \(TerminologyLimits.importsMax) "
                    + "imports or \(TerminologyLimits.importDepthMax) levels of imports.")
        }
        let local: ValueSet? = container.resource.items("contained")
            .first { $0["id"]?.string.map { "#" + $0 } == reference }.map(ValueSet.init)
        let canonical: Canonical = settings.completing(valueSet: Canonical(reference))
        guard let found = try local ?? terminology.valueSet(canonical) else {
            return .failure(.notLoaded("ValueSet", canonical))
        }
        let name: String = local == nil ? found.label : container.label + reference
        guard !open.contains(name) else {
            throw TerminologyError(.processing, "vs-invalid", "ValueSet \(name) imports itself.")
        }
        try terminology.charge(found.includes.count + found.excludes.count)
        open.append(name)
        defer { open.removeLast() }
        return .success(try compose(found, in: local == nil ? found : container))
    }
}
