import AccessModel
import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel

/// A link puts a Binary into the record of the linking resource's patient, whose app can then read it.
extension BinaryRule {
    private var grant: SMARTGrant {
        let own: SMARTGrant = db.access.grant
        return own.isUnrestricted ? db.audit?.admission.grant ?? own : own
    }

    /// One client acts for many patients, so its name does not show who wrote the Binary.
    private func isOnlyAuthor(of id: String, _ stored: BinaryProtection, _ records: PatientRecords)
        throws -> Bool
    {
        try actor != nil && grant.patient == nil && !stored.hasSeveralAuthors
            && records.author(ofBinary: id) == actor
    }

    /// A `securityContext` decides who reads the versions without one, and keeps unchecked links from having any effect.
    func checkContext(of binary: KeptResource, replacing last: JSONObject, in view: SearchView)
        throws
    {
        let (old, new): (JSONValue?, JSONValue?) = (
            last["securityContext"], binary.tree["securityContext"]
        )
        guard old != new, grant.patient == nil || !db.isConfined(.update, "Binary"),
            last.securityContext == nil || last.securityContext != binary.tree.securityContext
        else { return }
        let stored = try BinaryProtection(view.record(BinaryProtection.key(binary.id)))
        let cause: String
        if new == nil, caller.mode == .enforced, caller.kind != .administrator {
            cause =
                "Only an administrator can remove the securityContext of Binary/\(binary.id). Name another instead"
        } else if try !grant.allowsAll(.read, of: "Binary")
            && !isOnlyAuthor(of: binary.id, stored, view.patientRecords)
        {
            cause =
                "Another caller has written Binary/\(binary.id). A change of its securityContext needs the scope Binary.r under system/ or user/, without filters"
        } else {
            return
        }
        var failure: FHIRFailure = .insufficientScope(cause)
        failure.deniedResource = "Binary/\(binary.id)"
        throw binary.located(failure)
    }

    /// Refuses a link that gives a patient a Binary which the caller cannot read.
    ///
    /// - Parameter content: the Binary's last one; nil if it has yet to be uploaded.
    func checkSharing(
        _ id: String, _ content: JSONObject?, with patients: Set<String>, by linker: KeptResource,
        in view: SearchView
    ) throws {
        let hasScope: Bool = grant.allowsAll(.read, of: "Binary")
        guard !hasScope || caller.mode != .off && caller.kind != .administrator, !patients.isEmpty,
            content?.securityContext?.key != linker.key
        else { return }
        let records: PatientRecords = view.patientRecords(base: db.settings.baseURL ?? "")
        let binary: JSONObject =
            content ?? JSONObject(["resourceType": "Binary", "id": .string(id)])
        let stored: BinaryProtection = try records.protection(
            ofBinary: id, versions: [binary], services: [])
        let isAuthor: Bool =
            try content == nil
            ? grant.patient == nil && actor.map(stored.claimants.contains) == true
            : isOnlyAuthor(of: id, stored, records)
        // An author may file a labelled upload, and again for the same patient.
        if isAuthor, stored.subjects.isEmpty || patients.isSubset(of: stored.subjects) { return }
        let policy = PolicyCheck(caller: caller, services: db.services, actor: actor)
        var facts: RecordPolicy.Facts =
            caller.mode == .off
            ? RecordPolicy.Facts() : try policy.facts(of: Filing(binary), in: view)
        // `ownership` judges that.
        facts.isUnowned = false
        let rules: [RecordPolicy.Rule] = RecordPolicy.rules(caller.kind, .read, facts)
        let lacksScope: Bool =
            !isAuthor && !hasScope && binary["securityContext"] == nil
            && (content != nil || !stored.subjects.isEmpty)
        guard lacksScope || !rules.isEmpty,
            try !patients.allSatisfy({ try records.has(binary, inRecordOf: $0) })
        else { return }
        if case .deny(let rule) = RecordPolicy.decide(caller, .read, facts) {
            throw linker.located(RecordPolicy.denial(of: "Binary/\(id)", by: rule, facts))
        }
        guard !lacksScope else {
            var failure: FHIRFailure = .insufficientScope(
                "Binary/\(id) is not in this patient's record. A link that adds it needs the scope Binary.r under system/ or user/, without filters"
            )
            failure.deniedResource = "Binary/\(id)"
            throw linker.located(failure)
        }
        db.audit?.review?.noteWrite(breaking: Set(rules))
    }

    /// Refuses to give an owner to a Binary whose id another caller has linked for another patient before the upload.
    /// Nobody could check that link, and the owner would bring it into effect.
    func checkEarlyLinks(
        owning additions: [String: BinaryProtection], _ writes: WriteSet, in view: SearchView
    ) throws {
        guard caller.mode == .enforced, !writes.isRevert, writes.authors.isEmpty else { return }
        let records: PatientRecords = view.patientRecords
        try view.prefetch(additions.keys.map(BinaryProtection.key))
        for (id, addition) in additions.sorted(by: { $0.key < $1.key }) where addition.isOwned {
            let stored = try BinaryProtection(view.record(BinaryProtection.key(id)))
            let patients: Set<String> = stored.subjects.union(addition.subjects)
            guard
                try stored.claimants.contains(where: {
                    try $0 != actor && $0 != records.author(ofBinary: id)
                }),
                let first: String = patients.min(),
                try !patients.isSubset(of: records.names(ofPerson: first))
            else { continue }
            let key: Bytes = KeptResource.key("Binary", id)
            let binary: JSONObject? =
                try writes.resources.last { $0.key == key }?.tree ?? view.lastContent(of: key)
            guard binary?["securityContext"] == nil else { continue }
            throw FHIRFailure(
                .conflicting, .conflict,
                "Another caller linked to Binary/\(id) for another patient before it was uploaded. Upload it under a new id, or with a securityContext"
            )
        }
    }
}
