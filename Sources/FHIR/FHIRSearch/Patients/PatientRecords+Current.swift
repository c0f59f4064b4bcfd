import FHIRValidation
import JSON
import RecordModel

/// The name under which a person is known after all merges.
package enum CurrentPatient: Hashable, Sendable {
    case number(String)
    /// The surviving Patient of a person without one certain NHS number.
    case id(String)
}

extension PatientRecords {
    /// nil if the Reference names no patient, an invalidated one, or one that the view hides from its caller.
    package func currentPatient(of reference: JSONValue) throws -> CurrentPatient? {
        let target: LocalReference? = localTarget(ofReference: reference).flatMap {
            $0.type == "Patient" ? $0 : nil
        }
        var name: CurrentPatient? =
            try target.map { try isBareNumber($0.id) ? .number($0.id) : .id($0.id) }
            ?? number(ofReference: reference).flatMap { NHSNumber.isValid($0) ? .number($0) : nil }
        // A merge in this base may lead to a number that the registry has merged, and the reverse.
        for _ in 0..<PatientIdentity.linksMax {
            guard let known = name else { break }
            name = try successor(of: known)
            if name == known { return known }
        }
        return nil
    }

    private func successor(of name: CurrentPatient) throws -> CurrentPatient? {
        switch name {
        case .id(let id): return try survivor(of: id)
        case .number(let number):
            guard let registered = try registeredNumber(number) else { return nil }
            let people = Set(
                try holders(of: registered).map { id in
                    // A number without a Patient is its own holder.
                    try id == registered && identity(ofPatient: id) == nil
                        ? .number(id) : survivor(of: id)
                })
            if people.contains(nil) { return nil }
            if people.count == 1, case .number(let held)?? = people.first { return .number(held) }
            return .number(registered)
        }
    }

    /// nil if the registry has invalidated it.
    private func registeredNumber(_ number: String) throws -> String? {
        guard try hasRegisteredPatients(), let person = try identity(ofNumber: number) else {
            return number
        }
        return person.isInvalidated ? nil : person.numbers.first ?? number
    }

    /// A merge copies no identifiers, so a survivor without a number has that of the others.
    private func survivor(of id: String) throws -> CurrentPatient? {
        let person: PatientIdentity = try identity(ofPatient: id) ?? PatientIdentity(ids: [id])
        guard !person.isInvalidated, try person.ids.allSatisfy(showsNumbers) else { return nil }
        var held: Set<String> = try heldNumbers(of: person.current)
        if held.isEmpty { held = Set(try person.ids.flatMap(heldNumbers)) }
        let current = Set(try held.map(registeredNumber))
        if current == [nil] { return nil }
        let valid: [String] = current.compactMap(\.self)
        return valid.count == 1 ? .number(valid[0]) : .id(person.current)
    }

    /// Those that have not ended, and that no other person has too.
    private func heldNumbers(of id: String) throws -> Set<String> {
        if NHSNumber.isValid(id), try hasRegisteredPatients() { return [id] }
        let present: Set<String> =
            try patient(id).map { Self.presentNumbers(of: $0.tree) } ?? numbers(ofDeleted: id)
        return try present.intersection(numbers(of: id)).filter { NHSNumber.isValid($0) }
    }

    /// Whether the caller could read the Patient's numbers itself.
    private func showsNumbers(of id: String) throws -> Bool {
        guard let stored = try patient(id) else { return true }
        return try view.resource(stored.record.key).map { PatientMentions.numbers(of: $0.tree) }
            == PatientMentions.numbers(of: stored.tree)
    }
}
