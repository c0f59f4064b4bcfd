import AccessModel
import FHIRPath
import FHIRProfiles
import FHIRSearch
import FHIRTerminology
import JSON
import Primitives
import RecordModel
import RecordStore
import Threading

extension FHIRService {
    /// Runs `body` on the resources at one revision, with one read-index round. It may be run twice.
    ///
    /// - Parameters:
    ///   - revision: nil for the newest.
    ///   - permissions: the view shows only the resources on which the caller has these.
    func withView<Value: Sendable>(
        base: String = "", at revision: Revision? = nil, linearizable: Bool = true,
        for permissions: SMARTPermissions = .search,
        _ body: @escaping @Sendable (SearchView) throws -> Value
    ) async throws(FHIRFailure) -> Value {
        let result: Result<Value, FHIRFailure>
        do {
            result = try await records.read(linearizable: linearizable) {
                reader throws(RecordReadFailure) in
                do {
                    let view = try settings.caches.makeView(
                        reader, at: revision, limits: limits.search, zone: settings.zone)
                    view.base = base
                    view.otherBases = settings.memberBases
                    view.confinement = access.confinement(permissions, base: settings.baseURL)
                    view.now = Int64(clamping: reader.newestTimestamp.microseconds)
                    view.codes = { [unowned view] in try codes($0, in: view) }
                    let value = try body(view)
                    return (.success(value), (value as? FHIRAnswer)?.bytesRead ?? 0)
                } catch let failure as RecordReadFailure {
                    throw failure
                } catch {
                    return (.failure(FHIRFailure(wrapping: error)), 0)
                }
            }
        } catch {
            throw FHIRFailure(error)
        }
        return try result.get()
    }

    func terminology(_ view: SearchView) throws -> Terminology {
        let loaded = try settings.caches.definitions(for: view)
        return Terminology(
            source: StoredDefinitions(view: view, loaded: loaded), cache: loaded.cache.terminology)
    }

    func profileValidator(_ view: SearchView) throws -> ProfileValidator {
        let loaded = try settings.caches.definitions(for: view)
        var validator = ProfileValidator(
            source: StoredDefinitions(view: view, loaded: loaded), cache: loaded.cache)
        validator.now = Temporal(
            microsecondsSinceEpoch: Int64(clamping: wallClockMicroseconds()), offsetMinutes: 0)
        return validator
    }

    private func codes(_ set: SearchView.CodeSet, in view: SearchView) throws -> [(
        system: String, code: String
    )] {
        let terminology = try terminology(view)
        switch set {
        case .valueSet(let url):
            let relative =
                url.hasPrefix(view.base + "/") ? String(url.dropFirst(view.base.count + 1)) : url
            let stored =
                relative.hasPrefix("ValueSet/")
                ? try view.confined(to: nil) { try view.resource(Bytes(relative.utf8)) } : nil
            do {
                let expansion =
                    try stored.map { try terminology.expand(ValueSet(.object($0.tree))) }
                    ?? terminology.expand(url: url)
                return expansion.members.map { ($0.system, $0.code) }
            } catch let error as TerminologyError where error.kind == .notFound {
                throw SearchError(.invalid, error.message)
            }
        case .below(let system, let code), .above(let system, let code):
            guard let sets = try terminology.subsumption(system: system, code: code) else {
                throw SearchError(
                    .unsupported,
                    "Modifiers :below and :above need the complete CodeSystem \(system), which is not loaded"
                )
            }
            guard case .below = set else { return sets.ancestors.map { (system, $0) } }
            return sets.descendants.map { (system, $0) }
        }
    }
}

/// The conformance resources of a view. They apply to every caller, and their compiled forms are shared.
struct StoredDefinitions: DefinitionSource {
    let view: SearchView
    let loaded: LoadedDefinitions

    func definition(_ type: String, url: String, version: String?) throws -> JSONValue? {
        // Of equal versions, the one written last.
        let stored = try view.confined(to: nil) {
            try view.canonical(type, url: url, version: version)
        }
        let newest = stored.reversed().max {
            Canonical.isVersion($0.tree["version"]?.string, before: $1.tree["version"]?.string)
        }
        guard let newest else { return nil }
        loaded.add(newest.record.key)
        return .object(newest.tree)
    }
}

extension Resource {
    /// The resource as clients get it.
    package var rendered: JSONValue {
        KeptResource.rendered(tree, version: record.modRevision, timestamp: record.timestamp)
    }
}
