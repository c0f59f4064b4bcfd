import FHIRSearch
import JSON

/// The PDS description's rules for a patient's single fields, and for the death notification that goes with them.
struct FieldRules {
    let before: JSONValue
    let after: JSONValue
    let context: UpdateContext

    /// The fields that change, with their new values; nil removes one.
    func changes() throws(ServiceError) -> [(field: String, value: JSONValue?)] {
        let fields: [(name: String, shape: Shape, isRemovable: Bool)] = [
            ("gender", PatientShapes.gender, false), ("birthDate", .date, false),
            ("deceasedDateTime", .dateTime, false),
            ("multipleBirthInteger", PatientShapes.birthOrder, true),
            ("managingOrganization", PatientShapes.organisation, true),
        ]
        var changes: [(field: String, value: JSONValue?)] = []
        for (name, shape, isRemovable) in fields where isChanged(name) {
            guard var value = after[name] else {
                guard name != "birthDate" else {
                    throw ServiceError(.forbiddenUpdate, "birthDate cannot be removed")
                }
                guard isRemovable else { throw PatientPatch.invalid("\(name) cannot be removed") }
                changes.append((name, nil))
                continue
            }
            if name == "deceasedDateTime" { value = try Self.deathTime(value) }
            try shape.check(value, at: name)
            if name == "managingOrganization" {
                value = try ItemRules(list: .generalPractitioner, context: context)
                    .checked(value, replacing: before[name], isWhole: false, at: name)
            } else if let text = value.string, context.isFuture(text) {
                throw PatientPatch.invalid("\(name) cannot be in the future")
            }
            changes.append((name, value))
        }
        try checkDeath(
            changes.first { $0.field == "deceasedDateTime" }?.value ?? after["deceasedDateTime"])
        return changes
    }

    private func isChanged(_ name: String) -> Bool {
        after[name].map { !$0.isEquivalent(to: before[name]) } ?? (before[name] != nil)
    }

    /// The description allows a date, and a time with the offset +00:00 or with none.
    private static func deathTime(_ value: JSONValue) throws(ServiceError) -> JSONValue {
        let text = value.string ?? ""
        let full =
            text
            + (text.utf8.count == 10 ? "T00:00:00+00:00" : text.utf8.count == 19 ? "+00:00" : "")
        guard full.utf8.count == 25, PatientView.inUTC(full) == full else {
            throw ServiceError(
                .invalidValue,
                "Invalid value - \(quoted(text)) in field 'deceasedDateTime'. It must be yyyy-mm-ddTHH:MM:SS+00:00"
            )
        }
        return .string(full)
    }

    private func checkDeath(_ time: JSONValue?) throws(ServiceError) {
        let (old, new) = (
            before.part(PatientShapes.deathNotification),
            after.part(PatientShapes.deathNotification)
        )
        let isNoticeChanged = new.map { !$0.isEquivalent(to: old) } ?? (old != nil)
        let isDateChanged = isChanged("deceasedDateTime")
        if isDateChanged || isChanged("birthDate"),
            let died = time?.string.flatMap(Demographics.day),
            let born = after["birthDate"]?.string.flatMap(Demographics.day), died < born
        {
            throw PatientPatch.invalid("the date of death cannot be before the date of birth")
        }
        guard isNoticeChanged || isDateChanged else { return }
        if old != nil, new == nil {
            throw PatientPatch.invalid("a death notification cannot be removed")
        }
        if Self.status(old) == "2" {
            throw ServiceError(
                .forbiddenUpdate, "A death with a formal notification cannot be changed")
        }
        if Self.status(new) == "2" {
            throw ServiceError(
                .forbiddenUpdate,
                "Only an administrator can record a formal death notification, \(ServiceError.administratorRight)"
            )
        }
        guard time != nil, Self.status(new) == "1" else {
            throw PatientPatch.invalid(
                "deceasedDateTime and a death notification status must be added together")
        }
    }

    private static func status(_ notice: JSONValue?) -> String? {
        notice?.part("deathNotificationStatus")?["valueCodeableConcept"]?.firstCode
    }
}
