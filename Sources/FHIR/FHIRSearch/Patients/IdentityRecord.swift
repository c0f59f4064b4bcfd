import FHIRCore
import FHIRValidation
import JSON
import Primitives
import RecordModel
import RecordStore

/// The facts that protect the person with one NHS number or Patient id. They outlive the Patient
/// (docs/decisions/0061-identity-records.md).
package struct IdentityRecord: Equatable, Sendable {
    package static let prefix = Bytes("$identity/".utf8)
    /// Its value is `completion` once every Patient of the base with a fact has a record.
    package static let markerKey = Bytes("$identities".utf8)
    /// Lists the Patients that have had a `replaced-by` link.
    static let mergedPrefix = Bytes("$merged/".utf8)
    /// Record terms, by which a search can rule out such a person although the Patient is deleted.
    enum Kind: String {
        case veryRestricted = "V"
        /// The id or the successor is an NHS number.
        case mergedByNumber = "link"

        var term: IndexTerm {
            IndexTerm(name: Bytes("_identity".utf8), value: Bytes(rawValue.utf8))
        }

        func exists(in reader: RecordReader) throws -> Bool {
            try !reader.query(PatientRecords.query(for: [term], limit: 1)).records.isEmpty
        }
    }

    /// `facts(of:)` the Patient's last content. nil if no such Patient is known, as for the target of a broken link.
    package var facts: JSONObject?
    /// The ids of the Patients that are merged directly into this one.
    var replaces: Set<String> = []
    /// The NHS numbers of a restricted or merged Patient, or of a deleted one to which resources refer, other than its id.
    var numbers: Set<String> = []
    /// The ids of the Patients that have this name in `numbers`, or had it while they were restricted.
    var claimants: Set<String> = []

    var successor: String? { facts.flatMap(PatientIdentity.successor) }
    var isMerged: Bool { successor != nil || !replaces.isEmpty }
    /// nil unless they protect somebody.
    var factsInForce: JSONObject? { facts?.members.isEmpty == false || isMerged ? facts : nil }

    static func key(_ name: String) -> Bytes {
        var key: Bytes = []
        key.reserveCapacity(prefix.count + name.utf8.count)
        key += prefix
        key += name.utf8
        return key
    }

    /// A Patient's labels, `replaced-by` link and death, as elements of a Patient. It is empty for most.
    package static func facts(of patient: JSONObject) -> JSONObject {
        var facts = JSONObject()
        let labels: [JSONValue] = (patient["meta"]?["security"]?.array ?? []).compactMap {
            guard let code = $0["code"], code == "R" || code == "V" || code == "REDACTED" else {
                return nil
            }
            return [
                "system": "http://terminology.hl7.org/CodeSystem/v3-Confidentiality", "code": code,
            ]
        }
        if !labels.isEmpty { facts["meta"] = ["security": .array(labels)] }
        if let link = PatientIdentity.successorLink(in: patient) {
            var plain = JSONObject(["type": "replaced-by"])
            plain["other"] = PatientIdentity.target(of: link).map {
                ["reference": .string("Patient/\($0)")]
            }
            facts["link"] = [.object(plain)]
        }
        if PatientIdentity.isDead(patient) { facts["deceasedBoolean"] = true }
        return facts
    }

    /// A restore, a load or a move changes it, because each may bring Patients without their records.
    package static func completion(for reader: RecordReader) -> Bytes {
        [UInt8(ascii: "1")] + (PartitionLayout.epoch(of: reader) ?? [])
    }

    package static func areComplete(in reader: RecordReader) throws -> Bool {
        try reader.record(markerKey).map { $0.value == completion(for: reader) } ?? false
    }

    func put(as name: String) -> PutRequest {
        var tree = JSONObject()
        tree["patient"] = facts.map(JSONValue.object)
        for (member, names) in [
            ("replaces", replaces), ("numbers", numbers), ("claimants", claimants),
        ]
        where !names.isEmpty {
            tree[member] = .array(names.sorted().map(JSONValue.string))
        }
        var kinds: [Kind] = []
        if facts.map(Demographics.Confidentiality.init(restrictionOf:)) == .veryRestricted {
            kinds.append(.veryRestricted)
        }
        if let successor, NHSNumber.isValid(name) || NHSNumber.isValid(successor) {
            kinds.append(.mergedByNumber)
        }
        return PutRequest(
            key: Self.key(name), value: JSONValue.object(tree).serialized(),
            terms: kinds.map(\.term))
    }
}

extension IdentityRecord {
    /// - Throws: if it cannot be read, since the person may be restricted.
    init(_ stored: Record?) throws(SearchError) {
        self.init()
        guard let stored else { return }
        guard let tree = (try? JSONParser.parse(stored.value))?.object else {
            throw SearchError(
                .damaged,
                "The identity record of revision \(stored.modRevision) cannot be read. An operator should put its "
                    + "previous version back with spinectl")
        }
        func names(_ member: String) -> Set<String> {
            Set((tree[member]?.array ?? []).compactMap(\.string))
        }
        facts = tree["patient"]?.object
        (replaces, numbers, claimants) = (names("replaces"), names("numbers"), names("claimants"))
    }
}

extension PatientRecords {
    struct FoundIdentity {
        var record: IdentityRecord
        /// Otherwise Patients may have facts that no record has.
        var isComplete: Bool
    }

    /// The newest version. It is empty if there is none.
    func identityRecord(_ name: String) throws -> FoundIdentity {
        if let known = identityRecords[name] { return known }
        // Without Patients no record can be missing, although a small base has no marker.
        func isComplete(in view: SearchView) throws -> Bool {
            if try hasNoPatients() { return true }
            guard view.memo != nil else { return false }
            return try view.recall(.hasAllIdentities) {
                try IdentityRecord.areComplete(in: view.reader)
            }
        }
        if try view.hasNoIdentityRecords() {
            return FoundIdentity(record: IdentityRecord(), isComplete: try isComplete(in: view))
        }
        let key: Bytes = IdentityRecord.key(name)
        let found: FoundIdentity = try newest { view in
            guard let home = view.partitions?.layout.home(of: name) else {
                return FoundIdentity(
                    record: try IdentityRecord(view.record(key)),
                    isComplete: try isComplete(in: view))
            }
            // Without a reply the run is discarded, and should ask for nothing more.
            let reply: Lookup.Reply? = try view.ask(home, .record(key))
            return FoundIdentity(
                record: try IdentityRecord(reply?.versions.first?.content),
                isComplete: reply?.hasAllIdentities ?? true)
        }
        if identityRecords.count >= Self.cachedPatientsMax { identityRecords = SmallCache() }
        identityRecords.set(found, for: name)
        return found
    }

    /// For an id that no Patient has now: the facts that its last one has left, if any.
    package func remainingFacts(of id: String) throws -> JSONObject? {
        let found: FoundIdentity = try identityRecord(id)
        guard found.record.facts == nil, !found.isComplete else { return found.record.factsInForce }
        let facts: JSONObject? = try unrecordedContent(ofDeleted: id).map(IdentityRecord.facts)
        return facts?.members.isEmpty == false ? facts : nil
    }

    /// The Patients that gave up an NHS number, by a change or a deletion, while they were restricted or merged, and the deleted ones to which resources refer.
    func formerClaimants(of number: String) throws -> [String] {
        try identityRecord(number).record.claimants.filter { id in
            try patient(id).map { !PatientMentions.numbers(of: $0.tree).contains(number) } ?? true
        }.sorted()
    }

    /// The ids that a reference names, whose Patients are deleted but still lead to others.
    func deletedAndMerged(_ reference: ElementValue) throws -> [String] {
        let ids: Set<String>? =
            try localPatient(reference).map { [$0] } ?? logicalNumber(reference).map(holders(of:))
        return try (ids ?? []).filter {
            try patient($0) == nil && identityRecord($0).record.isMerged
        }
    }

    /// The NHS numbers of a deleted Patient, if it is merged or resources referred to it. The records that are filed by them stay the person's.
    func numbers(ofDeleted id: String) throws -> Set<String> {
        let record: IdentityRecord = try identityRecord(id).record
        return try record.isMerged || !record.numbers.isEmpty && hasRegisteredPatients()
            ? record.numbers : []
    }
}

extension Lookup.Reply {
    /// Only in the reply for an identity record. It is sent as an entry of `elsewhere`.
    var hasAllIdentities: Bool {
        get { elsewhere["$identities"] != nil }
        set { elsewhere["$identities"] = newValue ? [] : nil }
    }
}
