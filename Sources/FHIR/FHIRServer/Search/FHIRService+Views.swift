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

struct ViewOptions: Sendable {
    var base = ""
    var revision: Revision?
    var isLinearizable = true
    var permissions: SMARTPermissions = .search
}

extension FHIRService {
    /// Runs `body` on the resources at one revision, with one read-index round. It may be run several times, and in a
    /// partitioned base the earlier runs see too little.
    ///
    /// - Parameters:
    ///   - revision: nil for the newest.
    ///   - permissions: the view shows only the resources on which the caller has these.
    func withView<Value: Sendable>(
        base: String = "", at revision: Revision? = nil, linearizable: Bool = true,
        for permissions: SMARTPermissions = .search,
        _ body: @escaping @Sendable (SearchView) throws -> Value
    ) async throws(FHIRFailure) -> Value {
        let options = ViewOptions(
            base: base, revision: revision, isLinearizable: linearizable, permissions: permissions)
        if settings.partitioned != nil { return try await acrossPartitions(options, body).value }
        return try await withReader(linearizable: linearizable) { reader in
            let view = try settings.caches.makeView(
                reader, at: revision, limits: limits.search, zone: settings.zone)
            configure(view, options, reader)
            let value = try body(view)
            let history: Int? = (value as? HistoryCall.Reply)?.page.items.reduce(0) {
                $0 + $1.bytes
            }
            return (value, (value as? FHIRAnswer)?.bytesRead ?? history ?? 0)
        }
    }

    func configure(_ view: SearchView, _ options: ViewOptions, _ reader: RecordReader?) {
        view.base = options.base
        view.otherBases = settings.memberBases
        view.confinement = access.confinement(options.permissions, base: settings.baseURL)
        view.now = Int64(clamping: reader?.newestTimestamp.microseconds ?? wallClockMicroseconds())
        view.codes = { [unowned view] in try codes($0, in: view) }
    }

    /// `RecordService.read` with the errors as failures of the request.
    func withReader<Value: Sendable>(
        linearizable: Bool = true,
        _ body: @escaping @Sendable (RecordReader) throws -> (Value, bytes: Int)
    ) async throws(FHIRFailure) -> Value {
        let result: Result<Value, FHIRFailure>
        do {
            result = try await records.read(linearizable: linearizable) {
                reader throws(RecordReadFailure) in
                do {
                    let (value, bytes) = try body(reader)
                    return (.success(value), bytes)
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

    private func loadedDefinitions(_ view: SearchView) throws -> LoadedDefinitions {
        guard let shared = try view.partitions?.definitions() else {
            return try settings.caches.definitions(for: view)
        }
        return try partitioned.definitions.compiled(shared)
    }

    func terminology(_ view: SearchView) throws -> Terminology {
        let loaded = try loadedDefinitions(view)
        return Terminology(
            source: StoredDefinitions(view: view, loaded: loaded), cache: loaded.cache.terminology)
    }

    func profileValidator(_ view: SearchView) throws -> ProfileValidator {
        let loaded = try loadedDefinitions(view)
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
            try view.partitions?.definitions().canonical(type, url: url, version: version)
                ?? view.canonical(type, url: url, version: version)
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
