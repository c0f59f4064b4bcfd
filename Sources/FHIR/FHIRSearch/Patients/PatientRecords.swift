import FHIRCore
import FHIRPath
import FHIRSchema
import JSON
import Primitives
import RecordModel
import RecordStore

/// Decides which resources are in a patient's record (docs/reference/patient-record.md). `$everything`, export, SMART
/// scopes and the audit log all use it. It serves one view, on one thread.
///
/// A resource is judged by its own content, but the resources that it depends on (NHS numbers, targets and referrers)
/// are read in their newest versions and without confinement. A correction therefore also applies to earlier pages.
///
/// A set of patients is nil for "any patient".
package final class PatientRecords {
    unowned let view: SearchView
    /// Absolute references under it are local.
    let base: String
    /// `base`, and the former base's URL beside it.
    let bases: [String]

    var patientsByID = SmallCache<String, Resource?>()
    var identitiesByPatient = SmallCache<String, PatientIdentity>()
    var identityRecords = SmallCache<String, FoundIdentity>()
    var holdersByNumber: [String: Set<String>] = .init()
    var numbersByPatient: [String: Set<String>] = .init()
    var filedByPatient: [String: [Hit]] = .init()
    var namedByPatient: [String: Set<Bytes>] = .init()
    var lentByPatient: [String: Set<Bytes>] = .init()
    var attachedByPatient: [String: Set<Bytes>] = .init()
    var dependentsByPatient: [String: Set<Bytes>] = .init()
    var erasedLinksByPatients: [Set<String>?: Set<Bytes>] = .init()
    var hasURLsByParameter: [Bytes: Bool] = .init()
    var isFollowing: Bool?
    private var lacksPatients: Bool?
    /// By record term, the Patients that have been written since the view's revision.
    var replacedPatients: [IndexTerm: [Bytes]]?
    /// A token trusts no URL from its request, so without a configured one the members' own URLs count.
    lazy var registryURLs: [String] = Set(
        ([base] + (base.isEmpty ? view.otherBases : [])).flatMap {
            view.registryLink?.patientURLs(beside: $0) ?? []
        }
    ).sorted()
    private var newestView: SearchView?

    init(_ view: SearchView, base: String) {
        self.view = view
        self.base = base
        bases = view.localBases(base)
    }

    /// Runs `body` on the newest state, without confinement. The work counts towards the view's limit.
    func newest<Value>(_ body: (SearchView) throws -> Value) throws -> Value {
        // A reader with a cut shows a moment within this request, which stands for the present.
        guard
            view.state?.isPast ?? (!view.isCurrent && view.ownReader?.cut == nil)
                || view.partitions?.known.isPast == true
        else {
            return try view.asServer(.patientLookup) { try body(view) }
        }
        if let active = activeView { return try body(active) }
        let newest = try newestView ?? view.atNewestRevision()
        (newestView, activeView) = (newest, newest)
        defer { activeView = nil }
        let before = newest.work
        let value = try body(newest)
        try view.charge(newest.work - before)
        return value
    }

    /// Set during `newest`, so that nested calls are charged once.
    private var activeView: SearchView?

    /// `SearchView.hasNoPatients`, which makes every lookup of a Patient needless.
    func hasNoPatients() throws -> Bool {
        let found: Bool = try lacksPatients ?? view.hasNoPatients()
        lacksPatients = found
        return found
    }

    func current(_ key: Bytes, form: Resource.Form = .tree) throws -> Resource? {
        try newest { try $0.storedResource(key, form: form) }
    }

    // MARK: Membership

    /// Whether the resource is in the record of one of the patients.
    func contains(_ node: FHIRNode, _ ids: Set<String>?) throws -> Bool {
        if try isFiled(node, under: ids) { return true }
        if !view.erased.isEmpty, ids != nil, RecordTypes.isLinked(node.type.name),
            let id = node.json["id"]?.string,
            try keys(linkedByErasedOf: ids).contains(Bytes("\(node.type.name)/\(id)".utf8))
        {
            return true
        }
        guard RecordTypes.shared.contains(node.type.name), let id = node.json["id"]?.string,
            try isShareable(node, with: ids)
        else { return false }
        return try isNamed(node.type.name, id, by: ids)
            || node.type.name == "Binary" && isAttached(binary: id, to: ids)
    }

    /// Whether the index has a link from one of the patients' records to a shared resource.
    func isNamed(_ type: String, _ id: String, by ids: Set<String>?) throws -> Bool {
        let key = LocalReference(type: type, id: id).key
        guard let ids else { return try isNamedByAnyRecord(key) }
        if RecordTypes.attachments.contains(type), let owners = try referrers(of: key) {
            return try owners.contains { try lendsAttachments($0.node, to: ids) }
        }
        return try ids.contains { try namedKeys(of: $0).contains(key) }
    }

    /// Whether the resource is about one of the patients.
    func isFiled(_ node: FHIRNode, under ids: Set<String>?) throws -> Bool {
        switch node.type.name {
        case "Binary":
            guard let context = node.json["securityContext"] else { return false }
            guard let target = localTarget(ofReference: context) else {
                return try number(ofReference: context).map {
                    try isHeld($0, by: ids)
                } ?? false
            }
            return try isFiledDirectly(target, under: ids)
        case "Provenance" where subjects(of: node).isEmpty:
            return try localTargets(in: node.json["target"] ?? .null).contains {
                try isFiledDirectly($0, under: ids)
            }
        default: return try isFiledDirectly(node, under: ids)
        }
    }

    /// Whether the resource itself refers to one of the patients, as its subject or, if it has none, as a participant.
    func isFiledDirectly(_ node: FHIRNode, under ids: Set<String>?) throws -> Bool {
        guard node.type.name != "Patient" else {
            return node.json["id"]?.string.map { ids?.contains($0) ?? true } ?? false
        }
        var values = subjects(of: node)
        if values.isEmpty {
            values = RecordTypes.participants(of: node.type.name).flatMap { $0.values(in: node) }
        }
        return try values.contains { try refers($0, to: ids) }
    }

    private func isFiledDirectly(_ target: LocalReference, under ids: Set<String>?) throws -> Bool {
        if target.type == "Patient" { return try refers(.reference(target), to: ids) }
        guard RecordTypes.filed.contains(target.type), let found = try current(target.key) else {
            return false
        }
        return try isFiledDirectly(found.node, under: ids)
    }

    /// Whether the resource has no subject of its own, and names no other patient.
    func isShareable(_ node: FHIRNode, with ids: Set<String>?) throws -> Bool {
        guard let ids else { return true }
        guard let tree = node.json.object, tree["securityContext"] == nil,
            subjects(of: node).isEmpty
        else { return false }
        let mentions = PatientMentions(in: tree)
        let bare: Set<String> = try mentions.ids.subtracting(ids).filter(isBareNumber)
        guard try mentions.numbers.union(bare).allSatisfy({ try isHeld($0, by: ids) }) else {
            return false
        }
        let others = mentions.ids.subtracting(ids).subtracting(bare)
        guard node.type.name == "Bundle" else {
            return others.isEmpty && mentions.innerPatients == 0
        }
        // A document has a copy of its patient, under an id that its author chose.
        return try mentions.innerPatients <= 1
            && others.allSatisfy { try current(LocalReference(type: "Patient", id: $0).key) == nil }
    }

    /// Whether the attachments of a resource are in the patients' records. A resource about several people may have
    /// anyone's attached, and so may the Provenance of an import.
    func lendsAttachments(_ node: FHIRNode, to ids: Set<String>) throws -> Bool {
        guard !["Provenance", "AuditEvent", "Group"].contains(node.type.name),
            try isFiledDirectly(node, under: ids)
        else { return false }
        return try subjects(of: node).allSatisfy {
            try !refers($0, to: nil) || refers($0, to: ids)
        }
    }

    /// Whether the resource is filed under nobody, or under one of the patients.
    package func isOwnOrUnfiled(_ resource: Resource, of ids: Set<String>?) throws -> Bool {
        try criterion(ownOrUnfiledOf: ids).matches(Subject(resource))
    }

    package func criterion(ownOrUnfiledOf ids: Set<String>?) -> Criterion {
        Criterion(matches: { [unowned self] in
            if try isFiled($0.node, under: ids) { return true }
            return try isShareable($0.node, with: ids) && !isFiled($0.node, under: nil)
        })
    }

    /// Whether a patient may add a link to the resource: it is in their record already and has no other subject, or it is
    /// a Device that belongs to nobody.
    package func allowsLink(to resource: Resource, from ids: Set<String>) throws -> Bool {
        let node = resource.node
        if node.type.name == "Device", try isShareable(node, with: ids) { return true }
        guard try contains(node, ids) else { return false }
        // A participant is not the subject of a resource that is about a group or a place.
        if node.json["subject"] != nil, subjects(of: node).isEmpty { return false }
        return try subjects(of: node).allSatisfy {
            try !refers($0, to: nil) || refers($0, to: ids)
        }
    }

    // MARK: References

    func subjects(of node: FHIRNode) -> [ElementValue] {
        RecordTypes.subjects(of: node.type.name).flatMap { $0.values(in: node) }
    }

    func localTargets(in json: JSONValue) -> [LocalReference] {
        ResourceLink.all(in: json).filter { $0.isLocal(to: bases) }.map(\.target)
    }

    /// Unlike `localTargets`, it leaves out the links in a Reference's extensions and in its identifier's assigner.
    func localTarget(ofReference element: JSONValue) -> LocalReference? {
        element["reference"].flatMap { localTargets(in: ["reference": $0]).first }
    }

    /// Whether the value is a reference to one of the patients.
    func refers(_ value: ElementValue, to ids: Set<String>?) throws -> Bool {
        guard let id = localPatient(value) else {
            return try logicalNumber(value).map { try isHeld($0, by: ids) } ?? false
        }
        return try ids?.contains(id) != false || isBareNumber(id) && isHeld(id, by: ids)
    }

    /// The id in a reference to a Patient of this base.
    func localPatient(_ value: ElementValue) -> String? {
        switch value {
        case .reference(let target): target.type == "Patient" ? target.id : nil
        case .url(let url, _) where !base.isEmpty: bases.map { $0 + "/Patient" }.path(of: url)
        default: nil
        }
    }

    /// The NHS number of a reference that has no local target.
    func logicalNumber(_ value: ElementValue) -> String? {
        if case .url(let url, _) = value { return number(inURL: url) }
        guard case .nhsNumber(let number, let url) = value,
            base.isEmpty || url.flatMap(bases.path) == nil
        else { return nil }
        return number
    }
}

extension SearchView {
    fileprivate func atNewestRevision() throws -> SearchView {
        let newest: SearchView
        if ownReader == nil, let partitions {
            newest = try SearchView(
                partitions, policy: .server(.patientLookup), limits: limits, zone: zone,
                terms: serviceTerms)
        } else {
            newest = try SearchView(
                presentReader ?? reader, policy: .server(.patientLookup), limits: limits,
                zone: zone, terms: serviceTerms
            ) {
                [definition] _ in
                definition
            }
        }
        (newest.partitions, newest.readsNewest) = (partitions, partitions?.known.isPast == true)
        (newest.formerBase, newest.flaws) = (formerBase, flaws)
        newest.state = try state.map {
            try PartitionState($0.present, at: nil, moment: nil, isPast: false)
        }
        return newest
    }

    /// With the references under the view's base URL taken for local.
    package var patientRecords: PatientRecords { patientRecords(base: base) }

    package func patientRecords(base: String) -> PatientRecords {
        for known in patientRecordsByBase where known.base == base { return known }
        let records = PatientRecords(self, base: base)
        patientRecordsByBase.append(records)
        return records
    }
}
