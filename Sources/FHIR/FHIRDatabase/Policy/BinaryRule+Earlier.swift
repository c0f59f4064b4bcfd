import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel

extension BinaryRule {
    /// At cluster level 5, labels are found through the index, which has only present and plain links. A *keeper*, a Basic
    /// with the label, stands in for the others. Release 0.5.0 honours it, and the migration deletes it.
    func keepers(
        for changes: [Change], _ additions: [String: BinaryProtection], _ writes: WriteSet,
        in view: SearchView
    ) throws -> WriteSet {
        var added = WriteSet()
        // The migration must not pass this write.
        added.observed = Precondition.absent.compares(BinaryMigrationState.key)
        guard caller.mode == .enforced else { return added }
        var (lost, indexed): (Set<String>, Set<String>) = ([], [])
        for change in changes where change.label != .unrestricted {
            if change.new?.filing.label ?? .unrestricted != .unrestricted {
                indexed.formUnion(change.new?.filing.indexedBinaries ?? [])
            }
            lost.formUnion(change.old?.indexedBinaries ?? [])
            // The writer has chosen to remove the label.
            if let new = change.new, new.filing.wholeLabel == .unrestricted {
                indexed.formUnion(change.old?.indexedBinaries ?? [])
            }
        }
        let linked: Set<String> = Set(
            changes.filter { $0.new?.filing.wholeLabel ?? .unrestricted != .unrestricted }
                .flatMap { $0.new?.filing.binaryLinks ?? [] }.map(\.id))
        let kept: [String: BinaryProtection] = try additions.filter { id, addition in
            guard addition.label != .unrestricted, !indexed.contains(id) else { return false }
            guard isErasure || lost.contains(id) else {
                return try linked.contains(id)
                    && view.patientRecords.protection(byLinksTo: id, services: []).label
                        == .unrestricted
            }
            return try view.lastVersion(of: KeptResource.key("Binary", id)) != nil
        }
        guard let label = kept.values.map(\.label).max() else { return added }
        let links: [JSONValue] = kept.keys.sorted().map { (id: String) -> JSONValue in
            ["url": "urn:spine:policy:binary", "valueAttachment": ["url": .string("Binary/\(id)")]]
        }
        let coding: JSONValue = [
            "system": "http://terminology.hl7.org/CodeSystem/v3-Confidentiality",
            "code": .string(label == .restricted ? "R" : "V"),
        ]
        let content: JSONValue = [
            "resourceType": "Basic", "meta": ["security": .array([coding])],
            "extension": .array(links), "code": ["coding": .array([Filing.keeperCoding])],
        ]
        var keeper = try KeptResource(
            content, type: "Basic", id: writes.ids?.next() ?? db.newID(), method: .post)
        keeper.hasNewID = true
        added.resources = [keeper]
        for change in changes where change.label != .unrestricted {
            added.warnings[change.key] =
                "Basic/\(keeper.id) now keeps the label on Binaries of this request. Delete it to lift that restriction"
        }
        return added
    }
}
