import AccessModel
import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel

/// Checks the updates and deletions that join or separate Patients without `$merge` or `$unmerge`.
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

    /// - Parameter stored: the versions that the resources replace, with at least their links and deaths.
    /// - Returns: a warning for each write that separates a person's records.
    /// - Throws: 422 if a person would have too many records. Under an enforced policy, also for a separation that lifts a
    ///   restriction or may be an accident, and for a death that no service would see.
    func check(_ writes: WriteSet, stored: [Bytes: JSONObject]) async throws(FHIRFailure)
        -> [Bytes: String]
    {
        var changes: [Change] = writes.deletions.compactMap { key in
            ResourceKey(key).flatMap {
                $0.type == "Patient" ? Change(key: key, id: $0.id, isDeletion: true) : nil
            }
        }
        var warnings: [Bytes: String] = [:]
        for resource in writes.resources where resource.type == "Patient" {
            let change = Change(
                key: resource.key, id: resource.id,
                before: stored[resource.key].flatMap(PatientIdentity.successor),
                after: PatientIdentity.successor(of: resource.tree), isBlind: resource.keepsLabels)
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
                warnings[change.key] = text
            }
        }
        guard !changes.isEmpty, !writes.isMerge else { return warnings }
        let people: [String: PatientIdentity]
        do {
            people = try await db.anonymous.withView { [changes] view in
                try (changes.map(\.id) + changes.compactMap(\.after)).reduce(into: [:]) {
                    $0[$1] = try view.patientRecords.identity(ofPatient: $1)
                }
            }
        } catch {
            // These writes are how a damaged record, or a person with too many, is repaired.
            guard error.status != 503 || !isEnforced else { throw error }
            return changes.reduce(into: warnings) {
                $0[$1.key] =
                    "The effect on the Patients that are merged with this one was not checked"
            }
        }
        try checkSize(changes, people)
        let deleted = Set(changes.filter(\.isDeletion).map(\.id))
        for change in changes where change.isDeletion || change.before != nil {
            guard let person = people[change.id], person.ids.count > 1,
                !deleted.isSuperset(of: person.ids), change.after.map(person.ids.contains) != true
            else { continue }
            if isEnforced, change.isBlind || person.restriction != .unrestricted {
                throw PatientMerge.refusal(
                    "This would separate Patient/\(change.id) from the records that it is merged with. Keep its link, "
                        + "or use Patient/$unmerge first, which keeps any restriction on both")
            }
            warnings[change.key] =
                "Patient/\(change.id) was merged with another Patient. Their records, restrictions and opt-outs are now separate. Review what was written since the merge"
        }
        return warnings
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
