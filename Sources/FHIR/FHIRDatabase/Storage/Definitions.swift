import AccessModel
import FHIRCore
import FHIRPath
import FHIRProfiles
import FHIRSearch
import FHIRTerminology
import FHIRValidation
import JSON
import Primitives
import RecordModel
import RecordStore
import SNOMED
import Threading

/// The profiles and terminology of a base.
package struct Definitions: Sendable {
    package let db: Database

    package init(_ db: Database) { self.db = db }

    private func loadedDefinitions(_ view: SearchView) throws -> LoadedDefinitions {
        guard let shared = try view.partitions?.definitions() else {
            return try db.settings.caches.definitions(for: view)
        }
        return try db.partitioned.definitions.compiled(shared)
    }

    /// The rules that are in force.
    func rules(_ view: SearchView) throws -> BaseRules {
        let shared: SharedDefinitions? = try view.partitions?.definitions()
        return try
            (shared.map { UniqueParameters($0) } ?? db.settings.caches.uniqueParameters(in: view))
            .rules()
    }

    func terminology(_ view: SearchView) throws -> Terminology {
        let loaded = try loadedDefinitions(view)
        return Terminology(
            source: StoredDefinitions(view: view, loaded: loaded), cache: loaded.cache.terminology)
    }

    func profileValidator(_ view: SearchView) throws -> ProfileValidator {
        let loaded = try loadedDefinitions(view)
        var validator = ProfileValidator(
            source: StoredDefinitions(view: view, loaded: loaded, needsRelease: false),
            cache: loaded.cache)
        validator.now = Temporal(
            microsecondsSinceEpoch: Int64(clamping: wallClockMicroseconds()), offsetMinutes: 0)
        return validator
    }

    func matcher(for question: CodeJudge.Question, in view: SearchView) throws -> CodeMatcher {
        var terminology: Terminology = try terminology(view)
        terminology.charge = view.charge(concepts:)
        do {
            switch question {
            case .valueSet(let url):
                let relative: String = view.localBases(view.base).path(of: url) ?? url
                let stored: Resource? =
                    relative.hasPrefix("ValueSet/")
                    ? try view.asServer(.definitions) { try view.resource(Bytes(relative.utf8)) }
                    : nil
                return try stored.map { try terminology.matcher(ValueSet(.object($0.tree))) }
                    ?? terminology.matcher(valueSet: url)
            case .below(let system, let code):
                return try terminology.matcher(below: code, in: system)
            case .above(let system, let code):
                return try terminology.matcher(above: code, in: system)
            }
        } catch let error as TerminologyError where error.kind == .notFound {
            if case .valueSet = question { throw SearchError(.invalid, error.message) }
            throw SearchError(.unsupported, error.message)
        }
    }
}

/// The conformance resources of a view. They apply to every caller, and their compiled forms are shared.
struct StoredDefinitions: DefinitionSource {
    let view: SearchView
    let loaded: LoadedDefinitions
    /// They count as applied, so `loaded` must not be shared.
    var pending: WriteSet?
    /// False for validation, which calls `requireRelease` only for the rules that can refuse a write.
    var needsRelease: Bool = true

    func release() throws -> Release? {
        let release: ViewRelease? = view.terminology as? ViewRelease
        do { return try release?.get() } catch {
            guard needsRelease || release?.isWanted == true else { return nil }
            throw error
        }
    }

    func requireRelease() throws { _ = try (view.terminology as? ViewRelease)?.get() }

    func codeSystems() throws -> [Canonical] {
        try view.asServer(.definitions) {
            try view.findAll("CodeSystem", []).map { try $0.resource(in: view).tree }
        }
        .compactMap { tree in
            tree["url"]?.string.map { Canonical(url: $0, version: tree["version"]?.string) }
        }
    }

    func conceptMaps() throws -> [JSONValue] {
        try view.asServer(.definitions) {
            try view.findAll("ConceptMap", []).map { try $0.resource(in: view) }
        }.map { .object($0.tree) }
    }

    func definition(_ type: String, url: String, version: String?) throws -> JSONValue? {
        // These are neither cached nor among the `SharedDefinitions`.
        if type == "ConceptMap" {
            return Self.newest(
                try view.asServer(.definitions) {
                    try view.canonical(type, url: url, version: version)
                }
            )
            .map { .object($0.tree) }
        }
        if type == "Questionnaire" {
            return try view.asServer(.definitions) { try questionnaire(url, version) }.map {
                .object($0.tree)
            }
        }
        let stored = try view.asServer(.definitions) {
            try view.partitions?.definitions().canonical(type, url: url, version: version)
                ?? view.canonical(type, url: url, version: version)
        }
        if let pending {
            let replaced: Set<Bytes> = Set(pending.deletions + pending.resources.map(\.key))
            let written: [JSONObject] = pending.resources.filter {
                $0.type == type && $0.tree["url"]?.string == url
                    && (version == nil || $0.tree["version"]?.string == version)
            }.map(\.tree)
            let kept: [JSONObject] = stored.filter { !replaced.contains($0.record.key) }.map(\.tree)
            return Self.latest(of: kept + written, type)
        }
        guard let newest = Self.newest(stored) else { return nil }
        for each in stored where each.tree["version"] == newest.tree["version"] {
            loaded.add(each.record.key)
        }
        return Self.latest(of: stored.map(\.tree), type)
    }

    /// - Parameter found: in the order of their writes.
    private static func latest(of found: [JSONObject], _ type: String) -> JSONValue? {
        var others: [JSONObject] = found.reversed()
        let index: Int? = others.indices.max {
            Canonical.isVersion(
                others[$0]["version"]?.string, before: others[$1]["version"]?.string)
        }
        guard let index else { return nil }
        let newest: JSONObject = others.remove(at: index)
        return .object(type == "CodeSystem" ? CodeSystem.joining(newest, with: others) : newest)
    }

    /// Questionnaires are ordinary resources, which are neither cached nor among the `SharedDefinitions`. Many
    /// responses name theirs by its address, as R4's examples do.
    private func questionnaire(_ url: String, _ version: String?) throws -> Resource? {
        if let found = Self.newest(try view.canonical("Questionnaire", url: url, version: version))
        {
            return found
        }
        let address = ReferenceTarget(view.localBases(view.base).path(of: url) ?? url)
        guard case .relative("Questionnaire", let id, let past) = address else { return nil }
        let key = Bytes("Questionnaire/\(id)".utf8)
        if let past {
            return try Int64(past).flatMap { try view.resource(key, version: Revision($0)) }
        }
        let found = try view.resource(key)
        return version == nil || found?.tree["version"]?.string == version ? found : nil
    }

    /// Of equal versions, the one written last.
    private static func newest(_ stored: [Resource]) -> Resource? {
        stored.reversed().max {
            Canonical.isVersion($0.tree["version"]?.string, before: $1.tree["version"]?.string)
        }
    }
}
