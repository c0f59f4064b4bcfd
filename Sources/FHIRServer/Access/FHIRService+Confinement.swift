import AccessModel
import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore

extension KeptResource {
    fileprivate var permission: SMARTPermissions { method == .post ? .create : .update }
}

extension FHIRService {
    /// Whether the caller lacks one of the permissions on some resources of the type.
    func isConfined(_ permissions: SMARTPermissions, _ type: String) -> Bool {
        !access.grant.allowsAll(permissions, of: type)
    }

    /// The record, unless it is missing or outside the scopes.
    func visibleRecord(
        _ type: String, _ id: String, at revision: Revision? = nil,
        for permissions: SMARTPermissions
    ) async throws(FHIRFailure) -> Record? {
        let key = KeptResource.key(type, id)
        guard isConfined(permissions, type) else { return try await record(key, at: revision) }
        return try await withView(at: revision, for: permissions) { try $0.resource(key)?.record }
    }

    /// Checks that the writes stay within the scopes, both the new contents and the ones that they replace. Adds the
    /// compares under which that still holds, and the grants of Subscriptions.
    func authorized(_ writes: WriteSet) async throws(FHIRFailure) -> WriteSet {
        let deleted = writes.deletions.compactMap { ResourceKey($0) }
        guard !access.grant.isUnrestricted,
            deleted.contains(where: { isConfined(.delete, $0.type) })
                || writes.resources.contains(where: {
                    isConfined($0.permission, $0.type) || $0.type == "Subscription"
                })
        else { return writes }
        return try await withView { view in
            var checked = writes
            for key in deleted where isConfined(.delete, key.type) {
                checked.compares += try checkReplaced(
                    KeptResource.key(key.type, key.id), .delete, in: view)
            }
            for (number, resource) in writes.resources.enumerated() {
                do {
                    checked.compares += try check(&checked.resources[number], in: view)
                } catch let failure as FHIRFailure {
                    throw resource.located(failure)
                }
            }
            return checked
        }
    }

    private func check(_ resource: inout KeptResource, in view: SearchView) throws -> [Compare] {
        var compares: [Compare] = []
        let (key, permission) = (resource.key, resource.permission)
        if isConfined(permission, resource.type), !resource.hasNewID {
            compares = try checkReplaced(key, permission, in: view)
        }
        if resource.type == "Subscription" {
            let stored = try view.reader.record(key)
            try resource.addGrants(of: access, replacing: stored)
            compares += Self.unchanged(key, stored)
        }
        if isConfined(permission, resource.type) {
            try checkContent(resource.tree, resource.terms, key, permission, in: view)
        }
        return compares
    }

    /// A confined caller cannot create a resource under an id of its choice: success would show that the id was free.
    private func checkReplaced(_ key: Bytes, _ permission: SMARTPermissions, in view: SearchView)
        throws -> [Compare]
    {
        let confinement = access.confinement(permission, base: settings.baseURL)
        let newest = try view.confined(to: confinement) { try view.newestVersion(key) }
        guard case .put(let record) = newest.kind else { return Self.unchanged(key, nil) }
        let tree = try KeptResource.rendered(record).object ?? JSONObject()
        try checkContent(tree, record.terms, key, permission, in: view)
        return Self.unchanged(key, record)
    }

    /// A resource can be in several compartments. A `patient/` scope does not allow a write to one that refers to
    /// another patient, which would change that patient's record.
    private func checkContent(
        _ tree: JSONObject, _ terms: [IndexTerm], _ key: Bytes, _ permission: SMARTPermissions,
        in view: SearchView
    ) throws {
        let confinement = access.confinement(
            permission, base: settings.baseURL,
            usesPatientScopes: PatientReferences.ids(in: tree).allSatisfy {
                $0 == access.grant.patient
            })
        guard try !view.confined(to: confinement, { try view.wouldShow(tree, terms: terms) }) else {
            return
        }
        var failure = FHIRFailure.insufficientScope(
            "The resource is outside the scopes with the permission .\(permission). Before and after the write it must "
                + "match a scope's filters and, under patient/, refer to that patient and to no other"
        )
        if permission != .create { failure.deniedResource = String(decoding: key, as: UTF8.self) }
        throw failure
    }

    private static func unchanged(_ key: Bytes, _ record: Record?) -> [Compare] {
        (record.map { Precondition.version($0.modRevision) } ?? .absent).compares(key)
    }
}

extension SearchView {
    /// The newest version of a resource in a confined view, which may be a deletion.
    ///
    /// - Throws: 404 if there is none, or it is hidden.
    func newestVersion(_ key: Bytes) throws -> RecordVersion {
        guard let newest = try reader.history(of: key, limit: 1).first, try shows(newest) else {
            throw FHIRFailure.concealed(key)
        }
        return newest
    }
}
