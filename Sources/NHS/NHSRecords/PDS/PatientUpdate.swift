import FHIRCore
import FHIRSearch
import FHIRValidation
import JSON

/// What an update depends on besides the record and the request.
package struct UpdateContext {
    /// Microseconds since 1970.
    package var now: Int64
    package var isByPatient: Bool
    var isCreate = false
    /// An id for a new list item.
    package var newID: () -> String

    package init(now: Int64, isByPatient: Bool = false, newID: @escaping () -> String) {
        self.now = now
        self.isByPatient = isByPatient
        self.newID = newID
    }

    /// The UTC date.
    var today: String { String(PatientView.time(microseconds: now).prefix(10)) }

    /// British Summer Time reaches a date an hour before UTC does, so that hour does not count.
    func isFuture(_ text: String) -> Bool {
        DateInterval(text).map { $0.lower > now + 3_600 * Calendar.microsecondsPerSecond } ?? false
    }
}

/// Turns a PDS update or create into the Patient to store, or rejects all of it.
package enum PatientUpdate {
    /// - Parameter stored: an unrestricted patient.
    package static func apply(
        _ patch: PatientPatch, to stored: JSONObject, version: Int64, _ context: UpdateContext
    )
        throws(ServiceError) -> JSONValue
    {
        let before = PatientView.resource(stored, version: version, confidentiality: .unrestricted)
        let (after, whole) = try patch.applied(to: before, context)
        let sent: JSONValue = hasNulls(after) ? withoutNulls(after) : after
        return try merge(before, sent, whole: whole, into: .object(stored), context)
    }

    /// A new patient without its NHS number.
    ///
    /// - Returns: also the URLs of the extensions that are accepted but not stored.
    package static func create(_ body: JSONValue, _ context: UpdateContext) throws(ServiceError)
        -> (
            patient: JSONValue, dropped: [String]
        )
    {
        var context = context
        context.isCreate = true
        try Shape.object([:], required: PatientShapes.requiredForCreation, isOpen: true)
            .check(body, at: "")
        try PatientShapes.creation.check(body, at: "")
        var (extensions, authorities, dropped) = ([JSONValue](), [JSONValue](), [String]())
        for (index, item) in body.items("extension").enumerated() {
            if let url = item["url"]?.string, PatientShapes.notPersisted.contains(url) {
                dropped.append(url)
            } else if item["url"]?.string == PatientShapes.registeringAuthority {
                try PatientShapes.authority.check(item, at: "extension/\(index)")
                try ItemRules.checkDistinctParts(item, at: "extension/\(index)")
                authorities.append(item)
            } else {
                extensions.append(item)
            }
        }
        guard authorities.count == 1 else {
            throw ServiceError(
                authorities.isEmpty ? .missingValue : .tooManyValues,
                "A new patient needs exactly one extension \(PatientShapes.registeringAuthority)")
        }
        var after = body.with("extension", items: extensions)
        var whole: Set<String> = []
        for list in [PatientList.name, .address, .telecom] {
            let items = after.items(list.rawValue).map { $0.withID(context.newID()) }
            whole.formUnion(items.map { "\(list.rawValue)/\($0["id"]?.string ?? "")" })
            after = after.with(list.rawValue, items: items)
        }
        let blank: JSONValue = ["resourceType": "Patient", "extension": .array(authorities)]
        let patient = try merge([:], after, whole: whole, into: blank, context)
        guard patient.items("name").first?["use"] == "usual" else {
            throw ServiceError(
                .invalidValue,
                "Invalid value in field 'name/0/use'. A new patient's name must be usual")
        }
        return (patient, dropped)
    }

    /// The rules for allocating a number. A request that matches an existing patient need not meet them.
    ///
    /// - Parameter now: microseconds since 1970.
    package static func checkAllocation(for patient: JSONValue, at now: Int64) throws(ServiceError)
    {
        guard patient.items("name").allSatisfy({ now < Demographics.end(of: $0) }) else {
            throw ServiceError(
                .invalidCreate,
                "The period of 'name/0' has ended. A new patient needs a current usual name")
        }
        for (index, address) in patient.items("address").enumerated()
        where address.items("line").count < 2 && !ItemRules.hasPseudoPostcode(address) {
            throw ServiceError(
                .invalidCreate,
                "Field 'address/\(index)/line' needs at least two lines: the premises or street, and the post town"
            )
        }
    }

    package static func numbered(_ patient: JSONValue, _ number: String) -> JSONValue {
        guard var object = patient.object else { return patient }
        object.set("id", to: .string(number), after: "resourceType")
        let verified: JSONValue = [
            "system": "https://fhir.hl7.org.uk/CodeSystem/UKCore-NHSNumberVerificationStatus",
            "version": "1.0.0", "code": "01", "display": "Number present and verified",
        ]
        let status: JSONValue = [
            "url": .string(PatientShapes.verificationStatus),
            "valueCodeableConcept": ["coding": [verified]],
        ]
        let identifier: JSONValue = [
            "extension": [status], "system": .string(NHSNumber.system), "value": .string(number),
        ]
        object.set("identifier", to: [identifier], after: "id")
        return .object(object)
    }

    /// Checks only what has changed, so that old data that breaks a rule does not block other updates.
    private static func merge(
        _ before: JSONValue, _ sent: JSONValue, whole: Set<String>, into stored: JSONValue,
        _ context: UpdateContext
    ) throws(ServiceError) -> JSONValue {
        var (after, result) = (sent, stored)
        for list in PatientList.allCases {
            let old = before.items(list.rawValue)
            var items = after.items(list.rawValue)
            guard !JSONValue.array(old).isEquivalent(to: .array(items)) else { continue }
            let rules = ItemRules(list: list, context: context)
            var changed: [Int] = []
            for (index, item) in items.enumerated() {
                let previous = old.first { $0[list.key] == item[list.key] }
                guard !item.isEquivalent(to: previous) else { continue }
                let isWhole = whole.contains("\(list.rawValue)/\(item[list.key]?.string ?? "")")
                items[index] = try rules.checked(
                    item, replacing: previous, isWhole: isWhole, at: "\(list.rawValue)/\(index)")
                changed.append(index)
            }
            try rules.checkList(items, changed: changed, before: old)
            after = after.with(list.rawValue, items: items)
            result = result.with(
                list.rawValue,
                items: list.merge(items, into: stored.items(list.rawValue), today: context.today))
        }
        for (field, value) in try FieldRules(before: before, after: after, context: context)
            .changes()
        {
            result = result.with(field, value)
            if field == "gender", let former = before[field] {
                result = keeping(formerGender: former, in: result)
            }
            // FHIR allows one type for each choice element.
            if field == "deceasedDateTime" { result = result.with("deceasedBoolean", nil) }
            if field == "multipleBirthInteger" { result = result.with("multipleBirthBoolean", nil) }
        }
        return result
    }

    /// A search with history finds the patient by it.
    private static func keeping(formerGender: JSONValue, in patient: JSONValue) -> JSONValue {
        let item: JSONValue = [
            "url": .string(Demographics.formerGender), "valueCode": formerGender,
        ]
        let others = patient.items("extension").filter { !item.isEquivalent(to: $0) }
        return patient.with("extension", items: others + [item])
    }

    private static func hasNulls(_ value: JSONValue) -> Bool {
        switch value {
        case .null: true
        case .array(let items): items.contains { hasNulls($0) }
        case .object(let object): object.members.contains { hasNulls($0.value) }
        default: false
        }
    }

    /// A patch can set an element to null, which removes it.
    private static func withoutNulls(_ value: JSONValue) -> JSONValue {
        switch value {
        case .array(let items): .array(items.filter { $0 != .null }.map(withoutNulls))
        case .object(let object):
            .object(
                JSONObject(
                    object.members.filter { $0.value != .null }.map {
                        .init($0.name, withoutNulls($0.value))
                    }))
        default: value
        }
    }
}
