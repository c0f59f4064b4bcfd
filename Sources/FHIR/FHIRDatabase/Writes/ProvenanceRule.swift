import AccessModel
import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel

/// Adds the Provenance of `X-Provenance` to the writes that it describes (FHIR R4 "Provenance", "HTTP Header").
///
/// A Provenance is shown whole to each patient of its targets. So each patient and each label gets a copy of its own.
struct ProvenanceRule: Sendable {
    private struct Audience: Hashable, Sendable {
        var patients: Set<String>
        var label: Demographics.Confidentiality
    }

    private struct Target: Sendable {
        var reference: String
        var audience: Audience

        init(_ key: Bytes, version: String, _ filing: Filing) {
            reference = "\(String(decoding: key, as: UTF8.self))/_history/\(version)"
            audience = Audience(
                patients: filing.type == "Patient" ? [filing.id] : filing.subjects,
                label: filing.label)
        }
    }

    let db: Database
    let base: String

    /// - Parameter writes: authorized already, so that a failure here reveals no hidden resource.
    func add(_ sent: SentProvenance, to writes: inout WriteSet) async throws(FHIRFailure) {
        do throws(FHIRFailure) {
            var extended = writes
            try await add(template: sent.resource.get(), to: &extended)
            // `Commit` repeats this check, and would fail the whole write.
            if !sent.isRequired, db.settings.checksReferences {
                var trial = extended
                try await ReferentialIntegrity(db: db).check(&trial)
            }
            writes = extended
            sent.note(refusal: nil)
        } catch {
            if !sent.isRequired,
                [.invalidRequest, .denied, .unmetCondition, .oversized, .brokenRule].contains(
                    error.kind)
            {
                return sent.note(refusal: error.diagnostics)
            }
            var failure = error
            if error.kind != .conflicting {
                failure.diagnostics = "X-Provenance: " + error.diagnostics
            }
            throw failure
        }
    }

    private func add(template: JSONValue, to writes: inout WriteSet) async throws(FHIRFailure) {
        try db.access.require(.some(.create, of: "Provenance"))
        var own = WriteSet(resources: [
            try KeptResource(template, type: "Provenance", id: "new", method: .post)
        ])
        if let failure = own.resources[0].mistypedLabel { throw failure }
        try await LinkResolver(db: db, requestBase: base).resolve(&own, stored: [:])
        let deleted = try await deletedVersions(&writes)
        let groups = Self.grouped(
            writes.resources.map {
                Target($0.key, version: ReferenceResolver.ownVersion, $0.filing)
            } + deleted)
        guard groups.count * template.serialized().count <= db.limits.bodyBytesMax else {
            throw FHIRFailure(
                .oversized, .tooCostly,
                "Its \(groups.count) copies exceed \(db.limits.bodyBytesMax) bytes. Split the transaction"
            )
        }
        var copies: [KeptResource] = []
        for group in groups {
            copies.append(try copy(of: own.resources[0].tree, for: group, writes.ids))
        }
        let observed = try await authorize(
            copies, groups.map { $0[0].audience }, beside: writes)
        _ = try await Validation(db.unscreened).validate(
            copies, base: base, wantsWarnings: false)
        writes.observed += own.observed + observed
        writes.resources += copies
    }

    /// The versions that the deletions remove. Adds the compares that they are the last.
    private func deletedVersions(_ writes: inout WriteSet) async throws(FHIRFailure) -> [Target] {
        let keys = writes.deletions
        guard !keys.isEmpty else { return [] }
        let found: [(target: Target?, compares: [Compare])] = try await db.asServer(.writeCheck)
            .withView {
                view in
                try view.prefetch(keys)
                return try keys.map { key in
                    let record = try view.record(key)
                    let target: Target? = record.map {
                        Target(
                            key, version: "\($0.modRevision)",
                            Filing((try? JSONParser.parse($0.value))?.object ?? JSONObject()))
                    }
                    return (target, Precondition(unchanged: record).compares(key))
                }
            }
        let pinned = Set(writes.compares)
        writes.compares += found.flatMap(\.compares).filter { !pinned.contains($0) }
        return found.compactMap(\.target)
    }

    /// Resources without a patient join those of the only patient, if there is just one.
    private static func grouped(_ targets: [Target]) -> [[Target]] {
        let patients = Set(targets.map(\.audience.patients)).subtracting([[]])
        var filed = targets
        if patients.count == 1, let only = patients.first {
            for index in filed.indices { filed[index].audience.patients = only }
        }
        return Dictionary(grouping: filed, by: \.audience).values.sorted {
            $0[0].reference < $1[0].reference
        }
    }

    private func copy(of template: JSONObject, for targets: [Target], _ ids: NewIDs?)
        throws(FHIRFailure) -> KeptResource
    {
        var tree = template
        let audience = targets[0].audience
        tree.set(
            "target", to: Self.references(targets.map(\.reference)),
            after: tree["meta"] == nil ? "id" : "meta")
        if audience.label > Filing(template).label {
            var meta = tree["meta"]?.object ?? JSONObject()
            let label: JSONValue = [
                "system": "http://terminology.hl7.org/CodeSystem/v3-Confidentiality",
                "code": audience.label == .restricted ? "R" : "V",
            ]
            meta["security"] = .array((meta["security"]?.array ?? []) + [label])
            tree.set("meta", to: .object(meta), after: "id")
        }
        let id: String =
            ids?.next() ?? audience.patients.min().map { db.newID(prefix: "", for: $0) }
            ?? db.newID()
        var resource = try KeptResource(.object(tree), type: "Provenance", id: id, method: .post)
        // The random id gets no compare: `Commit` takes compares that differ between attempts for a concurrent write.
        resource.hasNewID = true
        return resource
    }

    /// - Returns: the compares under which the copies stay within the scopes.
    private func authorize(
        _ copies: [KeptResource], _ audiences: [Audience], beside writes: WriteSet
    ) async throws(FHIRFailure) -> [Compare] {
        guard db.isConfined(.create, "Provenance") else { return [] }
        var checked = WriteSet(resources: writes.resources)
        for (var resource, audience) in zip(copies, audiences) {
            // A Provenance is filed through its stored targets. These are not stored yet, so their patients stand in.
            if db.access.grant.patient != nil, !audience.patients.isEmpty {
                resource.tree["target"] = Self.references(audience.patients.map { "Patient/\($0)" })
            }
            checked.resources.append(resource)
        }
        return try await ScopeCheck(db: db.unscreened).authorized(checked).observed
    }

    private static func references(_ texts: [String]) -> JSONValue {
        .array(texts.map { ["reference": .string($0)] })
    }
}
