import AccessModel
import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel

extension PolicyCheck {
    private struct Change: Sendable {
        var key: Bytes
        /// nil for a deletion.
        var resource: KeptResource?
    }

    /// Judges each write by the content that it stores and the content that it replaces. Adds the conditions under which
    /// that holds.
    ///
    /// - Returns: the rules that the writes override, or would break if the policy were enforced.
    /// - Throws: `denied`.
    func check(_ writes: inout WriteSet, in db: Database) async throws(FHIRFailure) -> Set<
        RecordPolicy.Rule
    > {
        let changes =
            (writes.deletions.map { Change(key: $0) }
            + writes.resources.map { Change(key: $0.key, resource: $0) }).filter(mayBreakRule)
        guard !changes.isEmpty else { return [] }
        // Its answer only goes into a counter or the audit entry, so a damaged record or an outage must not stop the write.
        let isAdvisory =
            caller.mode == .counting || caller.rights.isSuperset(of: [.override, .restricted])
        do {
            let found = try await db.asServer(.policyFacts).withView(
                linearizable: caller.mode == .enforced,
                isBrief: changes.count == 1 && FHIRContext.isOnLoop
            ) {
                view in
                try view.prefetch(
                    changes.filter { $0.resource?.hasNewID != true }.map(\.key),
                    withLastVersions: true)
                return try changes.map { try judge($0, in: view) }
            }
            if !isAdvisory {
                writes.compares += Set(found.flatMap(\.compares)).subtracting(writes.compares)
                    .sorted { $0.range.lower.lexicographicallyPrecedes($1.range.lower) }
                for (change, verdict) in zip(changes, found)
                where change.resource == nil && !verdict.wasLabelled {
                    writes.unlabelled.insert(change.key)
                }
            }
            return Set(found.flatMap(\.rules))
        } catch {
            guard isAdvisory else { throw error }
            return [.unchecked]
        }
    }

    private func mayBreakRule(_ change: Change) -> Bool {
        if caller.kind == .user || caller.kind == .patient { return true }
        if let resource = change.resource, resource.hasNewID { return false }
        return caller.kind == .system
            || mayBeOwned(change.key) && !change.key.starts(with: "Patient/".utf8)
    }

    private func judge(_ change: Change, in view: SearchView) throws -> (
        rules: [RecordPolicy.Rule], compares: [Compare], wasLabelled: Bool
    ) {
        let isNew = change.resource?.hasNewID == true
        let newest = isNew ? nil : try view.lastVersion(of: change.key)
        // A deleted resource counts by its last content, whose history a new version would uncover.
        let last =
            try newest?.content
            ?? newest.flatMap {
                try view.lastVersion(of: change.key, before: $0.modRevision)?.content
            }
        var before = last.flatMap { record in
            ResourceKey(record.key).map {
                Filing(
                    Resource.parse(record.value, as: $0, revision: record.modRevision)
                        ?? JSONObject(["resourceType": .string($0.type), "id": .string($0.id)]))
            }
        }
        if before == nil, !isNew, let patient = change.resource, patient.type == "Patient",
            var facts = try view.patientRecords.remainingFacts(of: patient.id)
        {
            (facts["resourceType"], facts["id"]) = ("Patient", .string(patient.id))
            before = Filing(facts)
        }
        let after = change.resource?.filing
        var facts = try before.map { try self.facts(of: $0, in: view) } ?? RecordPolicy.Facts()
        for filing in isNew ? [] : [before, after].compactMap(\.self) where facts.service == nil {
            facts.service = try owner(of: filing, in: view)
        }
        var changing: Set<String> = []
        if (before ?? after)?.type == "Patient" {
            changing = Self.differences(before?.tree ?? JSONObject(), after?.tree ?? JSONObject())
            facts.supersededBy = before.flatMap { PatientIdentity.successor(of: $0.tree) }
        } else if caller.kind == .user || caller.kind == .patient {
            for subject in (after?.subjects ?? []).subtracting(before?.subjects ?? []).sorted() {
                if try view.patientRecords.patient(subject).flatMap({
                    PatientIdentity.successor(of: $0.tree)
                }) != nil,
                    let person = try view.patientRecords.identity(ofPatient: subject),
                    !person.isInvalidated
                {
                    facts.supersededBy = person.current
                }
            }
        }
        let action = RecordPolicy.Action.write(changing: changing)
        if case .deny(let rule) = RecordPolicy.decide(caller, action, facts) {
            let failure = RecordPolicy.denial(
                of: String(decoding: change.key, as: UTF8.self), by: rule, facts)
            throw change.resource?.located(failure) ?? failure
        }
        return (
            RecordPolicy.rules(caller.kind, action, facts),
            isNew ? [] : Precondition(unchanged: newest?.content).compares(change.key),
            before.map { $0.wholeLabel != .unrestricted } ?? false
        )
    }

    private static func differences(_ old: JSONObject, _ new: JSONObject) -> Set<String> {
        var names = Set((old.members + new.members).map(\.name).filter { old[$0] != new[$0] })
        if Demographics.Confidentiality(old) != Demographics.Confidentiality(new) {
            names.insert("security")
        }
        if PatientIdentity.successorLink(in: old) != PatientIdentity.successorLink(in: new) {
            names.insert("replaced-by")
        }
        return names
    }
}
