import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel

/// Adds the identity records to the transaction that changes their Patients.
struct IdentityRule: Sendable {
    let db: Database

    /// It reads nothing for a Patient that has no fact before or after the write.
    ///
    /// - Parameter stored: the versions that the resources replace, or the facts that deleted ones have left. nil if
    ///   they are not known.
    func add(to writes: inout WriteSet, stored: [Bytes: JSONObject]?) async throws(FHIRFailure) {
        var changes: [String: IdentityChanges.Change] = [:]
        for key in writes.deletions where key.starts(with: "Patient/".utf8) {
            if let name = ResourceKey(key) {
                changes[name.id] = writes.isRevert ? .revertedCreation : .deletion
            }
        }
        for patient in writes.resources where patient.type == "Patient" {
            if stored == nil || Self.hasFacts(patient.tree) || Self.hasFacts(stored?[patient.key]) {
                changes[patient.id] = .put(patient.tree)
            }
        }
        if IdentityWitness(ofOwn: db) != nil {
            writes.changesIdentity =
                stored.map { changesIdentity(writes, over: $0) } ?? !changes.isEmpty
        }
        for name in writes.deletions.compactMap({ ResourceKey($0) })
        where PatientRecords.relativeTypes.contains(name.type) && !writes.isRevert
            && db.clusterLevel >= .six
        {
            changes["\(name.type)/\(name.id)"] = .deletion
        }
        guard !changes.isEmpty else { return }
        guard db.clusterLevel >= .six else { return writes.stopOnceIdentitiesAreRecorded() }
        // A link's target may be created with it.
        for patient in writes.resources where patient.type == "Patient" {
            if let next = PatientIdentity.successor(of: patient.tree), changes[next] == nil,
                let target = writes.resources.first(where: { $0.id == next && $0.type == "Patient" }
                )
            {
                changes[next] = .put(target.tree)
            }
        }
        let found: IdentityChanges.Writes = try await db.asServer(.writeCheck).passingHolds.withView
        { [changes] in
            try IdentityChanges.writes(for: changes, in: $0)
        }
        writes.compares += found.compares
        writes.records += found.puts
    }

    /// Stores the records that Patients or their relatives lack, in a transaction of its own.
    func store(_ change: IdentityChanges.Change, of ids: [String]) async throws(FHIRFailure) {
        guard db.clusterLevel >= .six else { return }
        let db: Database = db.asServer(.writeCheck).passingHolds
        try await db.transact { () -> Void? in
            let writes: WriteSet = try await db.withView { view in
                let found: IdentityChanges.Writes = try IdentityChanges.writes(
                    for: Dictionary(ids.map { ($0, change) }) { $1 }, in: view)
                var writes = WriteSet(compares: found.compares)
                writes.records = found.puts
                for key in ids.map(IdentityChanges.key) {
                    writes.compares += Precondition(unchanged: try view.record(key)).compares(key)
                }
                return writes
            }
            guard !writes.records.isEmpty else { return () }
            return try await db.apply(writes, base: "").result.succeeded ? () : nil
        }
    }

    /// Whether a lookup in a replica without the writes could be wrong. One that does not find a new Patient is refused.
    private func changesIdentity(_ writes: WriteSet, over stored: [Bytes: JSONObject]) -> Bool {
        let terms: ServiceTerms = db.services.rules.terms
        return writes.deletions.contains { $0.starts(with: "Patient/".utf8) }
            || writes.resources.contains { patient in
                guard patient.type == "Patient" else { return false }
                let facts: JSONObject = IdentityRecord.facts(of: patient.tree)
                guard let old = stored[patient.key] else {
                    return facts["meta"] != nil || facts["link"] != nil
                }
                return facts != IdentityRecord.facts(of: old)
                    || terms.value(of: patient.tree) != terms.value(of: old)
            }
    }

    private static func hasFacts(_ patient: JSONObject?) -> Bool {
        patient.map { !IdentityRecord.facts(of: $0).members.isEmpty } ?? false
    }
}
