import AccessModel
import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel

/// Tells readers of the marks on a patient's record. Unless it says otherwise, call a function only after a view has
/// met a group with holds.
extension Database {
    /// A search over more patients is not a read of anybody's record.
    private static let markedPatientsMax: Int = 50

    /// The record with a tag for each kind of mark that its patients have, and for an invalidated NHS number.
    func tagged(_ record: Record, metHolds: Bool) async -> Record {
        guard let tree = (try? JSONParser.parse(record.value))?.object, record.matchesChecksum
        else { return record }
        let names: Set<String> = Self.patients(of: tree)
        var found = isServiceRecord(record.key) ? await invalidation(of: names) : []
        if metHolds {
            found += await marks(on: names).filter { $0.tags(tree["resourceType"]?.string) }
        }
        guard !found.isEmpty else { return record }
        var marked = record
        marked.value = JSONValue.object(RecoveryHold.tagging(tree, with: found)).serialized()
        marked.checksum = nil
        return marked
    }

    /// Those of the patients of some resources that the caller has been shown. Any base may be asked.
    ///
    /// - Parameter key: of one of the resources.
    package func marks(on key: Bytes, shownAs trees: @Sendable () -> [JSONObject]) async
        -> [RecoveryHold.Reason]
    {
        let metHolds: Bool? = try? await anonymous.withView(linearizable: false) { view in
            _ = try view.lastVersion(of: key)
            return view.holdReads != nil
        }
        let hasHolds: Bool = metHolds ?? true
        guard hasHolds || isServiceRecord(key) else { return [] }
        var names: Set<String> = Set(trees().flatMap(Self.patients))
        if let own = ResourceKey(key), own.type == "Patient" { names.insert(own.id) }
        let found = isServiceRecord(key) ? await invalidation(of: names) : []
        return hasHolds ? await found + marks(on: names) : found
    }

    /// Whether it may be a prescription, a summary or a pointer. Only their reads look the patient up, which would double
    /// the cost of any other.
    func isServiceRecord(_ key: Bytes) -> Bool {
        services.owners.contains { owner in
            owner.role != .registry && owner.prefixes.contains { key.starts(with: $0.utf8) }
        }
    }

    /// `.invalidation` if one of the patients has an invalidated NHS number, and `.notChecked` if the lookup fails. Any base
    /// may be asked. A service gives its own notice.
    private func invalidation(of names: Set<String>) async -> [RecoveryHold.Reason] {
        guard !names.isEmpty, holdMode == .enforced else { return [] }
        let isFound: Bool? = try? await anonymous.withView { view in
            try names.filter { ResourceID.isValid($0) }.map(view.patientRecords.isInvalidated)
                .contains(true)
        }
        return isFound.map { $0 ? [.invalidation] : [] } ?? [.notChecked]
    }

    /// Those of the patients that a search names, even if it has found nothing, and of the patients of its matches.
    func marks(for page: SearchsetPage) async -> [RecoveryHold.Reason] {
        // A patient's token must not tell of other patients.
        let named: Set<String> = access.grant.patient == nil ? page.asked.namedPatients : []
        let found = Set(page.matches.flatMap { Self.patients(of: $0.tree) })
        let own: Set<String> = named.union(access.grant.patient.map { [$0] } ?? [])
        // A notice about one of several patients would be taken for all of them.
        let invalidated = await invalidation(of: own.isEmpty && found.count == 1 ? found : own)
        return await invalidated
            + marks(on: own.union(found.count <= Self.markedPatientsMax ? found : []))
    }

    /// The ids and NHS numbers of the patients that a resource is about.
    package static func patients(of tree: JSONObject) -> Set<String> {
        let filing = Filing(tree)
        return filing.type == "Patient" ? [filing.id] : filing.subjects
    }

    /// A mark refuses nothing, so a record whose marks cannot be read counts as out of date.
    func marks(on given: Set<String>) async -> [RecoveryHold.Reason] {
        let names: [String] = given.filter { ResourceID.isValid($0) }.sorted()
        guard !names.isEmpty, holdMode <= .service else { return [] }
        let found: [RecoveryHold.Reason]? = try? await anonymous.withView {
            try $0.marks(onAny: names)
        }
        return found ?? [.outOfDate]
    }
}

extension Record {
    /// A mark changes the body and not the version, so a client's copy of this version is not current.
    package var hasMarkTag: Bool {
        checksum == nil && value.firstRange(of: RecoveryHold.tagSystem.utf8) != nil
    }
}

extension SearchsetRequest {
    /// The ids and NHS numbers by which it selects patients.
    fileprivate var namedPatients: Set<String> {
        var (names, codes): (Set<String>, Set<Substring>) = ([], ["patient", "subject"])
        switch target {
        case .everything("Patient", let id?): names.insert(id)
        case .resources(let scope):
            if let owner = scope.compartment, owner.type == "Patient" { names.insert(owner.id) }
            if scope.type == "Patient" { codes = ["_id", "identifier"] }
        case .everything, .lastN: break
        }
        for item in items where codes.contains(item.name.prefix { $0 != ":" && $0 != "." }) {
            for value in item.value.split(separator: ",") {
                guard let last = value.split(whereSeparator: { $0 == "/" || $0 == "|" }).last
                else { continue }
                names.insert(String(last))
            }
        }
        return names
    }
}
