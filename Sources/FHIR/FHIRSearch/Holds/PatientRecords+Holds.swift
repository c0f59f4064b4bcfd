import FHIRValidation
import JSON
import Primitives

extension PatientRecords {
    /// Adds the holds on a person's records. A held merge passes on restrictions and deaths, and shares no data.
    /// So does a merge whose undoing is held, because an attacker may have undone it.
    ///
    /// - Parameter joined: the stored identity of the Patient `named`.
    func applyingHolds(to joined: PatientIdentity, of named: String) throws -> PatientIdentity {
        guard view.holdReads != nil else { return joined }
        let stored: PatientIdentity = try separating(named, from: joined)
        var identity = stored
        identity.heldLinks = joined.ids.filter { !stored.ids.contains($0) }
        var (people, number) = (identity.heldLinks.isEmpty ? [stored] : [stored, joined], 0)
        while number < people.count {
            let person = people[number]
            identity.restriction = max(identity.restriction, person.restriction)
            for id in person.ids {
                let holds = try view.holds(on: Bytes("Patient/\(id)".utf8))
                identity.restriction = max(identity.restriction, holds.reasons.restriction)
                if id == stored.current {
                    identity.held = holds.reasons
                } else if id == person.current, identity.held.contains(.merge),
                    person.isDead || holds.reasons.contains(.death)
                {
                    identity.held.insert(.death)
                }
                for other in holds.flatMap(\.linked)
                where !stored.ids.contains(other) && !identity.heldLinks.contains(other) {
                    let found =
                        try storedIdentity(ofPatient: other) ?? PatientIdentity(ids: [other])
                    people.append(found)
                    identity.heldLinks += found.ids
                    guard people.count <= PatientIdentity.recordsMax else {
                        throw PatientIdentity.tooManyRecords
                    }
                }
            }
            number += 1
        }
        return identity
    }

    /// The person that a Patient belongs to, without the links whose removal is held.
    private func separating(_ id: String, from joined: PatientIdentity) throws -> PatientIdentity {
        let cut: [String] = try joined.ids.filter {
            try view.holds(on: SearchView.patientKey($0)).reasons.contains(.unmerge)
        }
        guard !cut.isEmpty else { return joined }
        var records: [PatientIdentity.Source] = try joined.ids.compactMap(source)
        var successors: [String: String] = [:]
        for index in records.indices {
            if cut.contains(records[index].id) { records[index].members["link"] = nil }
            successors[records[index].id] = PatientIdentity.successor(of: records[index].members)
        }
        func survivor(of start: String) -> String {
            var current: String = start
            // The bound ends a loop of links.
            for _ in joined.ids {
                guard let next = successors[current], joined.ids.contains(next) else { break }
                current = next
            }
            return current
        }
        let current: String = survivor(of: id)
        let own: [PatientIdentity.Source] =
            records.filter { $0.id == current }
            + records.filter { $0.id != current && ($0.id == id || survivor(of: $0.id) == current) }
        return own.isEmpty ? joined : PatientIdentity(own)
    }

    /// The reasons of the marks in this base on a person, under any of their ids and NHS numbers.
    ///
    /// - Parameter name: an id or an NHS number.
    package func marks(on name: String) throws -> [RecoveryHold.Reason] {
        guard view.holdReads != nil else { return [] }
        let names: Set<String>
        do { names = try aliases(of: name) } catch is SearchError {
            // The index may still be being built after the restore, and a mark must not make a read fail.
            // The other names are then unknown, so the record may be out of date.
            let direct: [RecoveryHold.Reason] = try marks(under: [name])
            return direct.isEmpty ? [.outOfDate] : direct
        }
        return try marks(under: names.sorted())
    }

    /// The ids and NHS numbers of the person who has this one.
    package func aliases(of name: String) throws -> Set<String> {
        var names: Set<String> = [name]
        if NHSNumber.isValid(name) { names.formUnion(try holders(of: name)) }
        for id in names { names.formUnion(try linked(to: id)) }
        for id in names { names.formUnion(try numbers(of: id)) }
        return names
    }

    /// The reasons of the marks under exactly these names.
    package func marks(under names: [String]) throws -> [RecoveryHold.Reason] {
        guard view.holdReads != nil else { return [] }
        var found: Set<RecoveryHold.Reason> = []
        for name in names {
            let home: Int? = view.partitions?.layout.home(of: name)
            for reason in RecoveryHold.Reason.marks
            where try !view.holds(on: reason.subject(name), in: home).isEmpty {
                found.insert(reason)
            }
        }
        return RecoveryHold.Reason.marks.filter(found.contains)
    }
}
