import FHIRCore
import FHIRValidation
import JSON
import Primitives
import RecordModel
import RecordStore

/// One person's names in one base, for a search of the audit log.
package struct AuditedPerson: Sendable {
    package enum Name: Sendable {
        case id(String)
        case number(String)
    }

    /// Of Patients; empty if the base does not know the id that was asked for.
    package var ids: Set<String> = []
    package var numbers: Set<String> = []
    /// Patients that may be different people have one of the numbers.
    package var isDisputed = false
    /// The name is an NHS number that leads to no Patient and no other number.
    package var isUnheld = false
    /// The name is an NHS number, the base's patients are not the NHS's, and none has it as an identifier.
    package var isUnrelated = false
    package var keys: Set<Bytes> = []
    /// Why the lists may be incomplete.
    package var failure: String?

    package init() {}
}

extension PatientRecords {
    /// A larger record is not listed, so that the response fits in a message.
    private static let auditedKeysMax = 20_000

    /// The ids of the Patients that have a valid NHS number among their identifiers, apart from the number itself.
    func otherPatients(withNumber number: String) throws -> [String] {
        if try isUnshared(number) { return [] }
        return try patients(withIdentifier: "\(NHSNumber.system)|\(number)").map(\.key.id)
            .filter { $0 != number }
    }

    /// Whether one seek shows that a valid NHS number has no `otherPatients`. It parses no Patient, and does not depend
    /// on the view's policy. It is false in a partitioned base, and in a run of the view that will be repeated.
    package func isUnshared(_ number: String) throws -> Bool {
        guard view.traits.isAllLocal, view.state == nil, view.registry?.missing.isEmpty != false,
            let reader = view.ownReader
        else { return false }
        if try hasNoPatients() { return true }
        guard let keys = try reader.keys(withTerm: RecordTerms.nhsNumber(number), limit: 2) else {
            return false
        }
        guard let key = keys.first else { return true }
        guard keys.count == 1, key == SearchView.patientKey(number) else { return false }
        let bytes: Int
        if let known = patientsByID[number], let patient = known {
            // Its checksum was compared when it was read.
            bytes = patient.record.value.count
        } else {
            guard let record = try reader.record(key), record.matchesChecksum else { return false }
            bytes = record.value.count
        }
        try view.charge(SearchLimits.resourceWork + bytes / 256)
        return true
    }

    /// - Parameter followingMerges: false needs neither the search index nor the registry.
    package func person(_ name: AuditedPerson.Name, followingMerges: Bool) throws -> AuditedPerson {
        var person = AuditedPerson()
        switch name {
        case .id(let id):
            if try patient(id) != nil {
                person.ids = [id]
                person.isDisputed = try hasDisputedNumber(id)
            } else if NHSNumber.isValid(id) {
                return try self.person(.number(id), followingMerges: followingMerges)
            }
        case .number(let number): (person.ids, person.numbers) = (try holders(of: number), [number])
        }
        if followingMerges { person.ids = try linked(to: person.ids) }
        person.numbers.formUnion(
            try person.ids.flatMap(numbers(of:)).filter { NHSNumber.isValid($0) })
        let isFollowed: Bool = try view.registryLink?.isFollowed(in: view) ?? true
        if !isFollowed {
            // An id is no NHS number here.
            person.numbers.formIntersection(
                try person.ids.compactMap(patient).flatMap { PatientMentions.numbers(of: $0.tree) })
        }
        if case .number(let number) = name {
            person.isUnrelated = !isFollowed && !person.numbers.contains(number)
            person.isDisputed = try patients(withIdentifier: "\(NHSNumber.system)|\(number)")
                .contains { !person.ids.contains($0.key.id) }
            person.isUnheld =
                try person.ids == [number] && !person.isDisputed && patient(number) == nil
        }
        return person
    }

    /// Whether a number counted for a Patient that no longer has it. As in `holders(of:)`, it did not if a different person
    /// has it.
    func wasHeld(_ number: String, by former: JSONObject) throws -> Bool {
        try
            (patient(number).map { [$0] }
            ?? patients(withIdentifier: "\(NHSNumber.system)|\(number)"))
            .allSatisfy { $0.key.id == former["id"]?.string || Self.isSamePerson($0.tree, former) }
    }

    /// The resources that are about the patients, with their attachments.
    package func auditedKeys(of ids: Set<String>) throws -> Set<Bytes> {
        var found: Set<Bytes> = []
        for type in RecordTypes.filed.union(RecordTypes.attachments) {
            for key in Set(try ids.flatMap { try keys(of: type, for: $0) }) {
                if RecordTypes.isLinked(type) {
                    guard let node = try current(key)?.node,
                        try RecordTypes.attachments.contains(type)
                            ? contains(node, ids) : isFiled(node, under: ids)
                    else { continue }
                }
                found.insert(key)
            }
            guard found.count <= Self.auditedKeysMax else {
                throw SearchError(
                    .tooCostly, "The record has more than \(Self.auditedKeysMax) resources")
            }
        }
        return found
    }
}
