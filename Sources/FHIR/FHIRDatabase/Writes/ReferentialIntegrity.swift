import AccessModel
import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore

/// Rejects dangling references.
struct ReferentialIntegrity: Sendable {
    private enum Outcome: Sendable {
        case allowed([Compare], [WriteGuard])
        case refused(deletion: Bytes, referrer: Bytes)
    }

    /// The caller's. Its record policy decides only whether a refusal names the referrer.
    let db: Database

    /// `--fhir-referential-integrity`. Adds the conditions under which the result of the check still holds.
    func check(_ writes: inout WriteSet) async throws(FHIRFailure) {
        let before =
            try await writes.deletions.isEmpty || db.hasWholeViews ? [] : db.currentRevisions()
        let found: Outcome = try await db.unscreened.withView(for: .read) { [writes] view in
            try view.prefetch(writes.referencedKeys)
            let ownPatient = db.access.grant.patient.map { KeptResource.key("Patient", $0) }
            let (written, deleted) = (Set(writes.resources.map(\.key)), Set(writes.deletions))
            var existing: Set<Bytes> = []
            for resource in writes.resources {
                let past = Self.pastTargets(of: resource.tree).intersection(deleted)
                for key in IndexDefinition.referencedKeys(in: .object(resource.tree))
                where !written.contains(key) && !existing.contains(key) && !past.contains(key) {
                    // A hidden target counts as missing, or the outcome would show that it exists.
                    let target: Resource? =
                        try key == ownPatient
                        ? view.asServer(.writeCheck) { try view.resource(key) } : view.resource(key)
                    guard !deleted.contains(key), target != nil else {
                        let isConfined = view.isConfined(ResourceKey(key)?.type ?? "")
                        throw resource.located(
                            FHIRFailure(
                                .brokenRule, .notFound,
                                "The resource refers to \(String(decoding: key, as: UTF8.self)), which does not exist"
                                    + (isConfined ? " or is outside the scopes for reading" : "")
                            ))
                    }
                    existing.insert(key)
                }
            }
            let changed = written.union(deleted)
            var pastTargets: [Bytes: Set<Bytes>] = [:]
            for key in writes.deletions {
                let other: Hit? = try view.asServer(.writeCheck) {
                    try Self.referrer(of: key, except: changed, &pastTargets, in: view)
                }
                if let other { return .refused(deletion: key, referrer: other.key) }
            }
            var guards: [WriteGuard] = []
            if !before.isEmpty {
                let common = WriteGuard(
                    since: .none, criteria: [], derived: [view.referrerGuard(writes.deletions)])
                guards = [common.spread(over: Dictionary(uniqueKeysWithValues: zip(1..., before)))]
            } else if !deleted.isEmpty {
                // Without the index, any put counts as a possible new reference.
                guards = [
                    view.isIndexed
                        ? WriteGuard(
                            since: view.revision, criteria: [],
                            derived: [view.referrerGuard(writes.deletions)])
                        : WriteGuard(
                            since: view.revision, criteria: [],
                            query: QueryGuard([], since: view.revision))
                ]
            }
            return .allowed(existing.flatMap(Precondition.exists.compares), guards)
        }
        switch found {
        case .allowed(let compares, let guards):
            writes.observed += compares
            writes.guards += guards
        case .refused(let key, let referrer):
            let name: String? = try await db.withView(for: .read) {
                try db.name(of: referrer, in: $0)
            }
            var failure = FHIRFailure(
                .conflicting, .businessRule,
                "\(String(decoding: key, as: UTF8.self)) cannot be deleted: \(name ?? "another resource") refers to it"
            )
            failure.cause = name.map { .referredTo(by: $0) }
            throw failure
        }
    }

    /// A resource that prevents the deletion of a key.
    ///
    /// - Parameter known: `pastTargets`, by the key of each Provenance that has been read.
    private static func referrer(
        of key: Bytes, except changed: Set<Bytes>, _ known: inout [Bytes: Set<Bytes>],
        in view: SearchView
    ) throws -> Hit? {
        guard try view.resource(key) != nil else { return nil }
        var limit = changed.count + 1
        while true {
            let hits = try view.referrers(of: key, limit: limit)
            for hit in hits where !changed.contains(hit.key) {
                if known[hit.key] == nil, hit.name.hasPrefix("Provenance/") {
                    known[hit.key] = pastTargets(of: try hit.resource(in: view).tree)
                }
                if known[hit.key]?.contains(key) != true { return hit }
            }
            if hits.count < limit { return nil }
            limit *= 8
        }
    }

    /// The resources that a Provenance names only as versioned targets. A version stays readable after a deletion.
    private static func pastTargets(of resource: JSONObject) -> Set<Bytes> {
        guard resource["resourceType"] == "Provenance", let targets = resource["target"]?.array
        else { return [] }
        var rest = resource
        rest["target"] = .array(
            targets.filter { $0["reference"]?.string.flatMap(ResourceURL.init)?.version == nil })
        return Set(IndexDefinition.referencedKeys(in: .array(targets))).subtracting(
            IndexDefinition.referencedKeys(in: .object(rest)))
    }
}
