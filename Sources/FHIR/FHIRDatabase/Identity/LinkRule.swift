import AccessModel
import FHIRCore
import FHIRSearch
import FHIRValidation
import JSON
import Primitives
import RecordModel

/// Checks the updates and deletions that join or separate Patients without `$merge` or `$unmerge`, and marks every separation.
struct LinkRule: Sendable {
    private struct Change: Sendable {
        var key: Bytes
        var id: String
        var isDeletion = false
        var before: String?
        var after: String?
        /// The writer has not shown that it read the stored version.
        var isBlind = false
    }

    let db: Database

    /// Adds a warning and the marks for each write that separates a person's records.
    ///
    /// - Parameter stored: the versions that the resources replace, or the facts that deleted ones have left, with at least
    ///   their links and deaths.
    /// - Throws: `brokenRule` if a person would have too many records. Under an enforced policy, also for a separation that lifts a
    ///   restriction or may be an accident, and for a death that no service would see.
    func check(_ writes: inout WriteSet, stored: [Bytes: JSONObject]) async throws(FHIRFailure) {
        // An identity record keeps a deleted Patient's link.
        let separating: [Bytes] =
            writes.deletions.isEmpty || db.clusterLevel >= .six ? [] : writes.deletions
        var changes: [Change] = separating.compactMap { key in
            ResourceKey(key).flatMap {
                $0.type == "Patient" ? Change(key: key, id: $0.id, isDeletion: true) : nil
            }
        }
        for resource in writes.resources where resource.type == "Patient" {
            let change = Change(
                key: resource.key, id: resource.id,
                before: stored[resource.key].flatMap(PatientIdentity.successor),
                after: PatientIdentity.successor(of: resource.tree),
                isBlind: resource.keepsLabels && !resource.wasRead)
            if change.isBlind, isEnforced, change.after == nil,
                stored[resource.key].map(PatientIdentity.isDead) == true,
                !PatientIdentity.isDead(resource.tree), db.services.has(.registry),
                NHSNumber.isValid(change.id)
            {
                throw resource.located(
                    PatientMerge.refusal(
                        "Patient/\(change.id) is recorded as dead, and this would remove that. Keep the death, or correct it "
                            + "in an update with If-Match"))
            }
            if change.before != change.after {
                changes.append(change)
            } else if let next = change.after {
                let text =
                    "Patient/\(change.id) is merged into Patient/\(next), whose details the services use. Change that record"
                if isEnforced, PatientIdentity.isDead(resource.tree),
                    stored[resource.key].map(PatientIdentity.isDead) == false
                {
                    throw resource.located(PatientMerge.refusal(text))
                }
                writes.warnings[change.key] = text
            }
        }
        if writes.isMerge { changes.removeAll { $0.before == nil } }
        guard !changes.isEmpty else { return }
        let people: [String: PatientIdentity]
        do {
            people = try await db.asServer(.writeCheck).withView { [changes] view in
                try (changes.map(\.id) + changes.compactMap(\.after)).reduce(into: [:]) {
                    $0[$1] = try view.patientRecords.identity(ofPatient: $1)
                }
            }
        } catch {
            // These writes are how a damaged record, or a person with too many, is repaired.
            guard error.kind != .unavailable || !isEnforced else { throw error }
            for change in changes {
                writes.warnings[change.key] =
                    "The effect on the Patients that are merged with this one was not checked"
                let content: JSONObject? = try await db.asServer(.writeCheck).lastVersion(
                    of: change.key)?
                    .parsedContent
                guard let next = content.flatMap(PatientIdentity.successor) else { continue }
                let advice: String = try await mark(
                    change, of: PatientIdentity(ids: [next, change.id]), in: &writes)
                writes.warnings[change.key]? += advice
            }
            return
        }
        try checkSize(changes, people)
        let deleted = Set(changes.filter(\.isDeletion).map(\.id))
        for change in changes where change.isDeletion || change.before != nil {
            guard let person = people[change.id], person.ids.count > 1,
                !deleted.isSuperset(of: person.ids), change.after.map(person.ids.contains) != true
            else { continue }
            if isEnforced, !writes.isMerge, change.isBlind || person.restriction != .unrestricted {
                throw PatientMerge.refusal(
                    "This would separate Patient/\(change.id) from the records that it is merged with. Keep its link, "
                        + "or use Patient/$unmerge first, which keeps any restriction on both")
            }
            let advice: String = try await mark(change, of: person, in: &writes)
            writes.warnings[change.key] =
                "Patient/\(change.id) was merged with another Patient. Their records, restrictions and opt-outs are now separate. Review what was written since the merge"
                + advice
        }
    }

    /// - Returns: the end of the writer's warning.
    private func mark(_ change: Change, of person: PatientIdentity, in writes: inout WriteSet)
        async throws(FHIRFailure) -> String
    {
        // The recovery has brought back the marks of the original write, without those that were reviewed.
        guard writes.liftsHoldsOf == nil else { return "" }
        writes.separations += try await db.separationMarks(
            for: change.id, of: person, isDeletion: change.isDeletion)
        return ". GET Patient/\(change.id)/$merge-review lists the marked records"
    }

    private var isEnforced: Bool { db.access.policy.mode == .enforced }

    private func checkSize(_ changes: [Change], _ people: [String: PatientIdentity])
        throws(FHIRFailure)
    {
        var joined: [String: Set<String>] = [:]
        for change in changes {
            guard let target = change.after else { continue }
            let ids = people[target]?.ids ?? [target]
            let brought = change.before == nil ? people[change.id]?.ids : nil
            joined[ids[0], default: Set(ids)].formUnion(brought ?? [change.id])
        }
        if joined.values.contains(where: { $0.count > PatientIdentity.recordsMax }) {
            throw PatientMerge.tooManyRecords
        }
    }
}
