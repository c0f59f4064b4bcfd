import AccessModel
import FHIRCore
import FHIRSearch
import Primitives
import RecordModel

extension Database {
    /// The newest versions whose patients the audit event names.
    private static let auditedVersionsMax = 100

    /// Erases one resource with all its versions and index rows. References to it are not checked.
    ///
    /// - Returns: the number of versions.
    package func expunge(_ type: String, _ id: String) async throws(FHIRFailure) -> Int {
        let key = KeptResource.key(type, id)
        let name = String(decoding: key, as: UTF8.self)
        if type == BaseRules.guideType,
            try await withView({ try UniqueParameters($0).rules() }).all.contains(where: {
                $0.guide == id
            })
        {
            throw FHIRFailure(
                .conflicting, .conflict, "The rules of \(name) are in force. Delete it first")
        }
        if let audit,
            let denial = await audit.gatekeeper.authorizeExpunge(audit.admission, resource: name)
        {
            throw FHIRFailure(denial)
        }
        if type == "StructureDefinition" {
            try await GuideRule(db: self).keepProfiles(
                of: withView { try UniqueParameters($0).rules() },
                through: WriteSet(deletions: [key]))
        }
        if let audit, audit.admission.auditsWrites || audit.wantsReplaced(key) {
            // One version at a time, since each may be large.
            var before: Revision?
            var isNewest = true
            for _ in 0..<Self.auditedVersionsMax {
                guard let version = try await lastVersion(of: key, before: before) else {
                    break
                }
                if case .put(let record) = version.kind {
                    let use = RecordUse(.delete, version: record.modRevision)
                    audit.noteWritten(record, use)
                    if isNewest { audit.noteReplaced(record, by: nil, use) }
                    isNewest = false
                }
                before = version.modRevision
            }
        }
        var deletion = WriteSet(deletions: [key])
        let broken = try await policy?.erasing.check(&deletion, in: self) ?? []
        audit?.review?.noteWrite(breaking: broken)
        try await protectBinaries(beforeErasing: key)
        if Filing.personTypes.contains(type) {
            try await IdentityRule(db: self).store(.erasure, of: [type == "Patient" ? id : name])
        }
        let pending: [RecoveryHold] =
            type == "Patient" ? try await separationMarks(forErasing: id) : []
        let count = try await erase(key, marking: pending)
        if type == "Binary" { try await erasePatients(ofBinary: id) }
        if SharedDefinitions.types.contains(type) {
            try await retireErasedDefinitions()
        }
        // The leader repeats what fails.
        for mark in pending { try? await listWrites(for: mark) }
        try await endReview(ofErased: type, id)
        guard count > 0 else { throw FHIRFailure(.missing, .notFound, "\(name) is not known") }
        return count
    }

    private func erase(_ key: Bytes, marking pending: [RecoveryHold]) async throws(FHIRFailure)
        -> Int
    {
        var isSent = false
        do throws(FHIRFailure) {
            let holder: Int = try await partition(of: key)
            if !pending.isEmpty { try await asServer(.recovery).placeHolds(pending) }
            isSent = true
            return try await erase(key, in: holder)
        } catch {
            // The Patient may be gone, and its records then need their review.
            if isSent, error.kind == .outcomeUnknown || error.kind == .fault { throw error }
            throw await withdraw(pending, after: error)
        }
    }
}
