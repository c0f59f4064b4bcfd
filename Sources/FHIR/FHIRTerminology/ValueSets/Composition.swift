import JSON
import SNOMED
import Synchronization

/// The choices of a request that decide what a value set's rules mean.
struct Settings: Sendable {
    static let systemVersionNames: [String] = [
        "force-system-version", "system-version", "check-system-version",
    ]
    static let names: Set<String> = Set(
        systemVersionNames + ["default-valueset-version", "useSupplement", "versionsMatch"])

    /// Of two that conflict, the first decides.
    private(set) var entries: [(name: String, value: Canonical)] = []
    /// The version that the code in question states. It applies where a rule leaves the choice.
    var stated: Canonical?
    /// Whether a retired code in a hierarchy filter also stands for its successors.
    var followsHistory: Bool = false

    mutating func add(_ parameters: [(name: String, value: JSONValue)]) throws(TerminologyError) {
        for (name, value) in parameters where Self.names.contains(name) {
            guard let text = value.text, entries.count < TerminologyLimits.valuesMax else {
                throw OperationParameters.invalid(
                    name, "a canonical URL, given at most \(TerminologyLimits.valuesMax) times")
            }
            entries.append((name, Canonical(text)))
        }
    }

    func values(_ name: String) -> [Canonical] { entries.filter { $0.name == name }.map(\.value) }

    func version(_ name: String, of url: String) -> String? {
        entries.first { $0.name == name && $0.value.url == url }?.value.version
    }

    /// The version that a rule asks for, and the parameter that chose it.
    func version(for system: Canonical) -> (version: String?, parameter: String?) {
        for name in Self.systemVersionNames
        where system.version == nil || name == "force-system-version" {
            if let version = version(name, of: system.url) { return (version, name) }
        }
        return (system.version, nil)
    }

    /// A text that differs between settings.
    var key: String {
        let own: [String] =
            entries.map { "\($0.name)=\($0.value)" } + (stated.map { ["\($0)"] } ?? [])
        return own.reduce(followsHistory ? "h" : "") { "\($0) \($1.utf8.count):\($1)" }
    }
}

/// A value set whose code systems, filters and imports have been resolved (R4 "ValueSet",
/// "Composition Rules"). A part that cannot be resolved keeps its error, since the result for a
/// code may not depend on it.
final class Composition: Sendable {
    struct Clause: Sendable {
        let rule: ValueSet.Rule
        /// The code system and the version that is asked for, which may have wildcards.
        var system: Canonical?
        /// The parameter that chose the version.
        var parameter: String?
        var lexicon: Lexicon?
        /// The listed codes that their system spells otherwise, by its spelling.
        var respelled: [String: JSONValue] = [:]
        var conditions: [Condition] = []
        /// Why the codes of `system` cannot be selected.
        var failure: TerminologyError?
        /// Why `check-system-version` refuses the lexicon.
        var versionFault: TerminologyError?
        var imports: [Result<Composition, TerminologyError>] = []

        /// Whether it takes all codes of its system that pass the filters.
        var isOpen: Bool { system != nil && rule.listed == nil }
    }

    let valueSet: ValueSet
    let includes: [Clause]
    let excludes: [Clause]
    /// The first reason why the rules cannot be evaluated in full.
    let failure: TerminologyError?
    /// The stored expansion, if there is a failure and the expansion may stand in for the rules.
    let stored: StoredExpansion?
    /// Whether equal codes from two versions of a system are different members.
    let separatesVersions: Bool
    /// All value sets that it imports, at any depth.
    let imported: [Composition]
    /// The result of `segments(charge:)`.
    let expansion = Mutex<[Segment]?>(nil)

    init(
        _ valueSet: ValueSet, includes: [Clause], excludes: [Clause], failure: TerminologyError?,
        stored: StoredExpansion?, versionsMatch: Bool?
    ) {
        (self.valueSet, self.includes, self.excludes) = (valueSet, includes, excludes)
        (self.failure, self.stored) = (failure, stored)
        let used: [Canonical] = includes.compactMap(\.lexicon?.about.canonical).distinct
        separatesVersions = versionsMatch.map(!) ?? (Set(used.map(\.url)).count < used.count)
        imported = (includes + excludes).flatMap(\.imports).compactMap { try? $0.get() }
            .flatMap { [$0] + $0.imported }
    }

    /// Its own clauses and those of its imports.
    var clauses: [Clause] { ([self] + imported).flatMap { $0.includes + $0.excludes } }

    /// The value sets whose stored expansions stand in for their rules.
    var substitutes: [Composition] {
        stored != nil ? [self] : imported.filter { $0.stored != nil }
    }

    /// The systems that can have members.
    var systems: [String] {
        let own: [String] = includes.flatMap { clause in
            clause.system.map { [$0.url] }
                ?? clause.imports.flatMap { (try? $0.get().systems) ?? [] }
        }
        return (own + (stored?.systems ?? [])).distinct
    }
}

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
        open = [valueSet.label]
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
            // R4's own systems do not change.
            if !stored.sources.contains(where: {
                $0.fits(about.canonical) && about.canonical.fits($0)
            }),
                !Terminology.isBuiltIn(about.canonical)
            {
                return about.canonical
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
            if rule.imports.isEmpty {
                clause.failure = TerminologyError(
                    .invalid, "vs-invalid", at: "ValueSet.compose.\(path)",
                    "A rule of ValueSet \(container.label) has no system and no value set.")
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
        importCount += 1
        guard open.count <= TerminologyLimits.importDepthMax,
            importCount <= TerminologyLimits.importsMax
        else {
            throw TerminologyError(
                .tooCostly,
                "ValueSet \(open[0]) exceeds the limit of \(TerminologyLimits.importsMax) "
                    + "imports or \(TerminologyLimits.importDepthMax) levels of imports.")
        }
        try terminology.charge(found.includes.count + found.excludes.count)
        open.append(name)
        defer { open.removeLast() }
        return .success(try compose(found, in: local == nil ? found : container))
    }
}

extension Settings {
    func completing(valueSet canonical: Canonical) -> Canonical {
        Canonical(
            url: canonical.url,
            version: canonical.version ?? version("default-valueset-version", of: canonical.url))
    }

    /// The error if `check-system-version` does not allow this version.
    func fault(in system: Canonical) -> TerminologyError? {
        guard let required = version("check-system-version", of: system.url),
            !Canonical.version(system.version, fits: required)
        else { return nil }
        return TerminologyError(
            .exception, "version-error",
            "CodeSystem \(system) is not allowed: check-system-version requires \(required).")
    }
}
