import AccessModel
import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore

extension KeptResource {
    package var permission: SMARTPermissions { method == .post ? .create : .update }
}

/// Keeps writes within the caller's SMART scopes.
struct ScopeCheck: Sendable {
    let db: Database

    /// Checks that the writes stay within the scopes, both the new contents and the ones that they replace. Adds the
    /// compares under which that still holds, and the grants of Subscriptions.
    func authorized(_ writes: WriteSet) async throws(FHIRFailure) -> WriteSet {
        let deleted = writes.deletions.compactMap { ResourceKey($0) }
        guard !db.access.grant.isUnrestricted,
            deleted.contains(where: { db.isConfined(.delete, $0.type) })
                || writes.resources.contains(where: {
                    db.isConfined($0.permission, $0.type) || $0.type == "Subscription"
                })
        else { return writes }
        return try await db.withView { view in
            try view.prefetch(
                writes.deletions + writes.resources.filter { !$0.hasNewID }.map(\.key),
                withLastVersions: true)
            try view.prefetch(
                writes.referencedKeys.filter {
                    RecordTypes.personal.contains(ResourceKey($0)?.type ?? "")
                })
            var checked = writes
            for key in deleted where db.isConfined(.delete, key.type) {
                let key = KeptResource.key(key.type, key.id)
                checked.compares += Self.unchanged(
                    key, try checkReplaced(key, .delete, in: view).live?.record)
            }
            var targets = LinkTargets(
                accepted: Set(writes.resources.map(\.key)), deleted: Set(writes.deletions))
            for (number, resource) in writes.resources.enumerated() {
                do {
                    checked.compares += try check(&checked.resources[number], &targets, in: view)
                } catch let failure as FHIRFailure {
                    throw resource.located(failure)
                }
            }
            checked.observed += targets.observed
            return checked
        }
    }

    /// The keys that the references in one `WriteSet` may and may not name.
    private struct LinkTargets {
        /// Written by the set, or checked already.
        var accepted: Set<Bytes>
        let deleted: Set<Bytes>
        /// That the checked targets are unchanged.
        var observed: [Compare] = []
    }

    private struct Replaced {
        /// nil if the resource is new or deleted.
        var live: (record: Record, tree: JSONObject)?
        /// Of a Patient's last content.
        var nhsNumbers: Set<String> = []
        var successor: String?
        var needsPatientScope = false
    }

    private func ownership(in view: SearchView) throws -> PatientOwnership? {
        try db.access.grant.patient.map {
            PatientOwnership(
                patients: try view.patientRecords.linked(to: $0),
                bases: db.settings.baseURL.map(view.localBases))
        }
    }

    private func check(
        _ resource: inout KeptResource, _ targets: inout LinkTargets, in view: SearchView
    ) throws -> [Compare] {
        var compares: [Compare] = []
        var replaced = Replaced()
        let (key, permission) = (resource.key, resource.permission)
        if db.isConfined(permission, resource.type), !resource.hasNewID {
            replaced = try checkReplaced(key, permission, in: view)
            compares = Self.unchanged(key, replaced.live?.record)
        }
        if resource.type == "Subscription" {
            let stored = try view.record(key)
            try resource.addGrants(of: db.access, replacing: stored)
            compares += Self.unchanged(key, stored)
        }
        guard db.isConfined(permission, resource.type) else { return compares }
        let needsPatientScope = try checkContent(
            resource.filing, resource.terms, key, permission, in: view)
        // A merge would bring another person's record within the scopes.
        if resource.type == "Patient",
            PatientIdentity.successor(of: resource.tree) != replaced.successor
        {
            throw FHIRFailure.insufficientScope(
                "A replaced-by link needs the scope system/Patient.u, without filters")
        }
        if needsPatientScope || replaced.needsPatientScope, let ownership = try ownership(in: view)
        {
            // Another person's number would bring the resources that are filed by it into this record.
            if resource.type == "Patient",
                PatientMentions.numbers(of: resource.tree) != replaced.nhsNumbers
            {
                var failure = FHIRFailure.insufficientScope(
                    "A patient/ scope cannot add, change or remove the Patient's NHS number")
                failure.deniedResource = String(decoding: key, as: UTF8.self)
                throw failure
            }
            try checkLinks(
                in: resource.tree, replacing: replaced.live?.tree, ownership, &targets, in: view)
        }
        return compares
    }

    /// Checks the resource's last content, also if it has been deleted since. A confined caller cannot create a resource
    /// under an id of its choice: success would show that the id was free.
    private func checkReplaced(_ key: Bytes, _ permission: SMARTPermissions, in view: SearchView)
        throws -> Replaced
    {
        let confinement = db.access.confinement(permission, base: db.settings.baseURL)
        let newest = try view.confined(to: confinement) { try view.newestVersion(key) }
        let isDeleted = newest.kind == .deletion
        let lastPut =
            isDeleted
            ? try view.lastVersion(of: key, before: newest.modRevision) : newest
        guard case .put(let record)? = lastPut?.kind else { throw FHIRFailure.concealed(key) }
        let tree = try KeptResource.rendered(record).object ?? JSONObject()
        return Replaced(
            live: isDeleted ? nil : (record, tree), nhsNumbers: PatientMentions.numbers(of: tree),
            successor: PatientIdentity.successor(of: tree),
            needsPatientScope: try checkContent(
                Filing(tree), record.terms, key, permission, in: view))
    }

    /// A resource can be in several compartments. A `patient/` scope does not allow a write to one that has another
    /// subject or refers to another patient, which would change someone else's record.
    ///
    /// - Returns: whether only a `patient/` scope allows the content.
    private func checkContent(
        _ filing: Filing, _ terms: [IndexTerm], _ key: Bytes, _ permission: SMARTPermissions,
        in view: SearchView
    ) throws -> Bool {
        func isAllowed(usingPatientScopes: Bool) throws -> Bool {
            let confinement = db.access.confinement(
                permission, base: db.settings.baseURL, usesPatientScopes: usingPatientScopes)
            return try view.confined(to: confinement) {
                try view.wouldShow(filing.tree, terms: terms)
            }
        }
        if try isAllowed(usingPatientScopes: false) { return false }
        if try ownership(in: view)?.owns(filing) == true, try isAllowed(usingPatientScopes: true) {
            return true
        }
        var failure = FHIRFailure.insufficientScope(
            "The resource is outside the scopes with the permission .\(permission). Before and after the write it must "
                + "match a scope's filters and, under patient/, refer to that patient and to no other patient or subject"
        )
        if permission != .create { failure.deniedResource = String(decoding: key, as: UTF8.self) }
        throw failure
    }

    /// A new reference to another patient's resource would add to that patient's record: to an Encounter's contents, say.
    /// One to someone else's letter would disclose it.
    /// Missing and hidden targets fail alike.
    private func checkLinks(
        in tree: JSONObject, replacing old: JSONObject?, _ ownership: PatientOwnership,
        _ targets: inout LinkTargets, in view: SearchView
    ) throws {
        let existing = Set(old.map { CompartmentLink.all(in: $0, bases: ownership.bases) } ?? [])
        let ownPatients = ownership.patients.map { KeptResource.key("Patient", $0) }
        let records = view.patientRecords(base: ownership.bases?.first ?? "")
        for link in CompartmentLink.all(in: tree, bases: ownership.bases)
        where !existing.contains(link) && !ownPatients.contains(link.target) {
            guard targets.accepted.insert(link.target).inserted else { continue }
            guard !targets.deleted.contains(link.target),
                let target = try view.asServer(.writeCheck, { try view.resource(link.target) }),
                try records.allowsLink(to: target, from: ownership.patients),
                target.key.type != "Group" || ownership.isSubject(of: target.tree)
            else {
                throw FHIRFailure(
                    .brokenRule, .notFound,
                    "The resource refers to \(String(decoding: link.target, as: UTF8.self)), which does not exist or is "
                        + "outside the patient's record")
            }
            targets.observed += Self.unchanged(link.target, target.record)
        }
    }

    private static func unchanged(_ key: Bytes, _ record: Record?) -> [Compare] {
        (record.map { Precondition.version($0.modRevision) } ?? .absent).compares(key)
    }
}

extension SearchView {
    /// The newest version of a resource in a confined view, which may be a deletion.
    ///
    /// - Throws: `missing` if there is none, or it is hidden.
    func newestVersion(_ key: Bytes) throws -> RecordVersion {
        guard let newest = try lastVersion(of: key), try shows(newest) else {
            throw FHIRFailure.concealed(key)
        }
        return newest
    }
}
