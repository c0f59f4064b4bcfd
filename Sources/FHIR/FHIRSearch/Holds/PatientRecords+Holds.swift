import Primitives

extension PatientRecords {
    /// Adds the holds on a person's records. A held merge passes on restrictions and deaths, and shares no data.
    func applyingHolds(to stored: PatientIdentity) throws -> PatientIdentity {
        guard view.holdReads != nil else { return stored }
        var identity = stored
        var (people, number) = ([stored], 0)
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
}
