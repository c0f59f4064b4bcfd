import FHIRCore
import JSON
import Primitives
import RecordModel
import RecordStore

/// The writes of identity records that must commit with some writes of Patients.
///
/// Invariants:
/// 1. Only new content removes a fact. A deletion or an erasure removes none, unless it reverts the Patient's creation. A
///    revert also removes the links and deaths that excluded writes have added.
/// 2. A record's `successor` lists it in `replaces`.
package struct IdentityChanges {
    package enum Change: Sendable {
        case put(JSONObject)
        /// The Patient also leaves its NHS numbers, if resources refer to its id.
        case deletion
        /// It removes the numbers that a deletion has left, if nothing refers to the id any more.
        case erasure
        case revertedCreation
        /// The record as it would be without excluded writes. A Patient that exists still speaks for itself.
        case restored(IdentityRecord)
        /// The Patient stays as it is, and gets the record that it lacks.
        case repair
    }

    package struct Writes: Sendable {
        /// Each record that is put is unchanged since the view.
        package var compares: [Compare] = []
        package var puts: [PutRequest] = []
    }

    private let view: SearchView
    private var stored: [String: Record?] = [:]
    private var records: [String: IdentityRecord] = [:]
    /// The survivors that have gained a Patient.
    private var targets: Set<String> = []

    /// - Parameters:
    ///   - changes: by the Patient's id, or by the `Type/id` of a relative that is removed.
    ///   - view: of the present, without confinement.
    package static func writes(for changes: [String: Change], in view: SearchView) throws -> Writes
    {
        try view.prefetch(
            changes.keys.flatMap { [key(of: $0), IdentityRecord.key($0)] })
        var plan = IdentityChanges(view: view)
        let ids: [String] = changes.keys.sorted()
        for id in ids { try plan.apply(changes[id] ?? .repair, to: id) }
        // A survivor's record must show that the link is not broken, also after the survivor's deletion.
        for id in plan.targets.sorted() { try plan.apply(changes[id] ?? .repair, to: id) }
        var writes = Writes()
        for (name, record) in plan.records.sorted(by: { $0.key < $1.key }) {
            let old: Record? = plan.stored[name] ?? nil
            let before = try IdentityRecord(old)
            guard record != before else { continue }
            let put: PutRequest = record.put(as: name)
            writes.puts.append(put)
            writes.compares.append(
                Compare(
                    range: .key(put.key), relation: .equal,
                    target: .modRevision(old?.modRevision ?? .none)))
            if record.successor != nil, before.successor == nil {
                writes.puts.append(
                    PutRequest(key: IdentityRecord.mergedPrefix + name.utf8, value: []))
            }
        }
        return writes
    }

    /// The key of the resource whose record has this name.
    package static func key(of name: String) -> Bytes {
        name.utf8.contains(UInt8(ascii: "/")) ? Bytes(name.utf8) : SearchView.patientKey(name)
    }

    private mutating func apply(_ change: Change, toRelative name: String) throws {
        let facts: JSONObject? =
            switch change {
            case .restored(let earlier): try earlier.facts ?? record(name).facts
            case .erasure: try view.patientRecords.remains(ofRelative: name, isErasure: true)
            default: try view.patientRecords.remains(ofRelative: name, isErasure: false)
            }
        try edit(name) { $0.facts = facts }
    }

    private mutating func apply(_ change: Change, to id: String) throws {
        guard !id.utf8.contains(UInt8(ascii: "/")) else { return try apply(change, toRelative: id) }
        let live: Record? = try view.record(SearchView.patientKey(id))
        // A damaged Patient can be replaced or removed. Its record has the last facts that could be read.
        let tree: JSONObject? = live.flatMap {
            $0.matchesChecksum ? Resource($0, position: .first(of: $0.modRevision))?.tree : nil
        }
        // The stored version comes first, because it may have no record yet.
        if let tree { try set(id, to: tree) }
        switch change {
        case .put(let content):
            try set(id, to: content)
            if try !record(id).numbers.isEmpty { try Self.checkNumbers(of: content, id) }
        case .deletion, .erasure:
            for number in try record(id).numbers where try !counts(id, for: number) {
                try edit(number) { $0.claimants.remove(id) }
            }
            if let tree, try !record(id).numbers.isEmpty { try Self.checkNumbers(of: tree, id) }
            guard case .deletion = change else { return try releaseNumbers(of: id) }
            guard let tree else { return }
            let records: PatientRecords = view.patientRecords
            let held: Set<String> = try PatientRecords.presentNumbers(besideIDOf: tree).filter {
                try records.hasRegisteredPatients() && counts(id, for: $0)
            }
            if try !held.isEmpty && records.mayHaveReferrers(SearchView.patientKey(id)) {
                try Self.checkNumbers(of: tree, id)
                for number in held {
                    let others: Set<String> = try record(number).claimants.subtracting([id])
                    guard others.count >= PatientIdentity.recordsMax else { continue }
                    throw SearchError(
                        .tooCostly,
                        "\(others.count) deleted, merged or restricted Patients have the NHS number of Patient/\(id), whose records it could no longer find. Correct or remove the number first"
                    )
                }
                try keep(held, of: id)
            }
        case .revertedCreation:
            guard let live else { return }
            let earlier = try IdentityRecord(
                view.lastVersion(of: IdentityRecord.key(id), before: live.createRevision)?.content)
            try set(id, facts: earlier.facts, numbers: earlier.numbers)
            if earlier.facts == nil { try keep(earlier.numbers, of: id) }
        case .restored(let earlier):
            try restore(earlier, of: id, isAbsent: live == nil)
            // Whether it is merged may have changed.
            if let tree { try set(id, to: tree) }
        case .repair:
            guard live == nil, try record(id).facts == nil,
                let last = try view.patientRecords.unrecordedContent(ofDeleted: id),
                !IdentityRecord.facts(of: last).members.isEmpty
            else { return }
            try set(id, to: last)
        }
    }

    private mutating func restore(_ earlier: IdentityRecord, of id: String, isAbsent: Bool) throws {
        let (now, people): (IdentityRecord, PatientRecords) = (try record(id), view.patientRecords)
        let replaces: Set<String> = try now.replaces.union(earlier.replaces).filter { name in
            // A deleted Patient's own record may be restored after this one.
            try earlier.replaces.contains(name) && people.patient(name) == nil
                || people.source(name).flatMap { PatientIdentity.successor(of: $0.members) } == id
        }
        try edit(id) {
            ($0.replaces, $0.claimants) = (replaces, $0.claimants.union(earlier.claimants))
        }
        guard isAbsent else { return }
        var facts: JSONObject? = earlier.facts
        // No recovery hold would stand in for an honest restriction that is undone here.
        if let present = now.facts,
            Demographics.Confidentiality(restrictionOf: present)
                > Demographics.Confidentiality(restrictionOf: facts ?? JSONObject())
        {
            facts = facts ?? JSONObject()
            facts?["meta"] = present["meta"]
        }
        try set(
            id, facts: facts,
            numbers: earlier.numbers.isEmpty && facts?["meta"] != nil
                ? now.numbers : earlier.numbers)
        try keep(earlier.numbers, of: id)
        // Without any facts, a lookup or a repair could take those of the Patient's excluded last version.
        if now.facts != nil { try edit(id) { $0.facts = $0.facts ?? JSONObject() } }
    }

    private mutating func set(_ id: String, to patient: JSONObject) throws {
        let numbers: [String] = PatientMentions.numbers(of: patient).filter {
            $0 != id && ResourceID.isValid($0)
        }.sorted()
        try set(
            id, facts: IdentityRecord.facts(of: patient),
            numbers: Set(numbers.prefix(PatientIdentity.recordsMax)))
    }

    private mutating func set(_ id: String, facts: JSONObject?, numbers: Set<String>) throws {
        let old: IdentityRecord = try record(id)
        var new: IdentityRecord = old
        new.facts = facts
        new.facts = new.factsInForce
        let isRestricted: Bool = facts?["meta"] != nil
        new.numbers = isRestricted || new.isMerged ? numbers : []
        records[id] = new
        if let former = old.successor, former != new.successor {
            try edit(former) { $0.replaces.remove(id) }
        }
        if let next = new.successor {
            try edit(next) { $0.replaces.insert(id) }
            targets.insert(next)
        }
        // Copies and records that name a restricted person by a former number stay protected.
        for number in old.numbers.subtracting(new.numbers)
        where try !isRestricted || !counts(id, for: number) {
            try edit(number) { $0.claimants.remove(id) }
        }
        // A restriction must not be refused because others have the number too.
        for number in new.numbers { try edit(number) { $0.claimants.insert(id) } }
    }

    /// A record has a limited number of them, and the rest count only while the Patient exists.
    private static func checkNumbers(of patient: JSONObject, _ id: String) throws {
        guard
            PatientMentions.numbers(of: patient).subtracting([id]).count
                > PatientIdentity.recordsMax
        else { return }
        throw SearchError(
            .tooCostly,
            "Patient/\(id) has more than \(PatientIdentity.recordsMax) NHS numbers. Remove the wrong ones first"
        )
    }

    /// Lets the numbers lead to the id of a deleted Patient.
    private mutating func keep(_ numbers: Set<String>, of id: String) throws {
        for number in numbers {
            try edit(id) { $0.numbers.insert(number) }
            try edit(number) { $0.claimants.insert(id) }
        }
    }

    private mutating func releaseNumbers(of id: String) throws {
        let left: IdentityRecord = try record(id)
        guard !left.numbers.isEmpty, left.facts?["meta"] == nil, !left.isMerged,
            try !view.patientRecords.mayHaveReferrers(SearchView.patientKey(id))
        else { return }
        try set(id, facts: left.facts, numbers: [])
    }

    /// False if the Patient has another person's number in error, so that its restriction is not the number's.
    private func counts(_ id: String, for number: String) throws -> Bool {
        do {
            let holders: Set<String> = try view.patientRecords.holders(of: number)
            return holders.isEmpty || holders.contains(id)
        } catch let error as SearchError where error.kind == .damaged {
            // The write may be the repair, and the claim only protects.
            return true
        }
    }

    private mutating func record(_ name: String) throws -> IdentityRecord {
        if let known = records[name] { return known }
        let found: Record? = try view.record(IdentityRecord.key(name))
        let record = try IdentityRecord(found)
        (stored[name], records[name]) = (.some(found), record)
        return record
    }

    private mutating func edit(_ name: String, _ change: (inout IdentityRecord) -> Void) throws {
        var edited: IdentityRecord = try record(name)
        change(&edited)
        records[name] = edited
    }
}
