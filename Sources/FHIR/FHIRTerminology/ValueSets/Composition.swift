import JSON
import SNOMED
import Synchronization

/// A value set whose code systems, filters and imports have been resolved (R4 "ValueSet",
/// "Composition Rules"). A part that cannot be resolved keeps its error, since the result for a
/// code may not depend on it.
final class Composition: Sendable {
    struct Clause: Sendable {
        var rule: ValueSet.Rule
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

    /// Whether only the release can tell if a code is a member. A list of codes decides by itself.
    ///
    /// - Parameter system: nil for a code of any system.
    func dependsOnRelease(for system: String?) -> Bool {
        if let system, !Canonical.isOfRelease(system) { return false }
        let testsStatus: Bool = ([self] + imported).contains { $0.valueSet.excludesInactive }
        return clauses.contains { (clause: Clause) -> Bool in
            guard let url = clause.system?.url, Canonical.isOfRelease(url) else { return false }
            let isOfSystem: Bool = system == nil || system == url
            return isOfSystem && (testsStatus || clause.isOpen || !clause.rule.filters.isEmpty)
        }
    }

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
