import AccessModel
import FHIRSearch
import Primitives
import RecordModel

extension Reversion {
    /// The step of a record that protects patients. Later writes are merged with it, and do not stop it.
    struct Protection: Sendable {
        /// Without the excluded writes.
        let intended: Record
        /// The record's last version that the caller has considered.
        let known: Revision
    }

    static func isProtection(_ key: Bytes) -> Bool {
        key.starts(with: IdentityRecord.prefix) || key.starts(with: BinaryProtection.prefix)
            || key == BasePatients.key
    }
}

extension Database {
    /// - Returns: false if nothing is missing.
    func putBack(_ step: Reversion.Protection) async throws(FHIRFailure) -> Bool {
        guard clusterLevel >= .six || step.intended.key == BasePatients.key else { return false }
        return try await transact { () -> Bool? in
            let writes: WriteSet = try await asServer(.writeCheck).passingHolds.withView {
                try step.writes(in: $0)
            }
            guard !writes.records.isEmpty else { return false }
            return try await applyUnchecked(writes) ? true : nil
        }
    }
}

extension Reversion.Protection {
    fileprivate func writes(in view: SearchView) throws -> WriteSet {
        let (key, live): (Bytes, Record?) = (intended.key, try view.record(intended.key))
        var later: [RecordVersion] = []
        var last: RecordVersion? = try view.lastVersion(of: key)
        while let version = last, version.modRevision > known {
            later.append(version)
            last = try view.lastVersion(of: key, before: version.modRevision)
        }
        var trail = ProtectionTrail(key, from: intended, after: last?.content)
        // The revert of a Patient's creation may have returned to an excluded version.
        for version in later.reversed() {
            trail.take(version, isExcluded: version.authorship.kind == .revert)
        }
        var writes = WriteSet(compares: Precondition(unchanged: live).compares(key))
        (writes.isRevert, writes.changesIdentity) = (true, trail.isIdentity)
        guard key != BasePatients.key else {
            if BasePatients(stored: trail.value) == .nhs, BasePatients(stored: live?.value) != .nhs
            {
                writes.records = [PutRequest(key: key, value: BasePatients.nhs.value)]
            }
            return writes
        }
        let found: IdentityChanges.Writes = try trail.writes(over: live, in: view)
        writes.compares += found.compares.filter { $0.range.lower != key }
        writes.records = found.puts
        if trail.isIdentity {
            let patient: Bytes = IdentityChanges.key(of: trail.name)
            writes.compares += Precondition(unchanged: try view.record(patient)).compares(patient)
        }
        return writes
    }
}
