import JSON

/// The elements are in the order of the published examples.
extension Organisation {
    static let roleSystem = odsCodes + "ODSOrganisationRole"
    private static let roleNames = [
        "RO76": "GP PRACTICE", "RO177": "PRESCRIBING COST CENTRE", "RO182": "PHARMACY",
    ]

    func resource(on day: String) -> JSONValue {
        let active = JSONValue.bool(isActive(on: day))
        let periods = typedPeriods(period(self[.opened], self[.closed]))
        let held: [JSONValue] = roles.map { code in
            let role = concept(Self.roleSystem, code, Self.roleNames[code])
            let first: JSONValue = ["url": "roleCode", "valueCodeableConcept": role]
            let last: JSONValue = ["url": "active", "valueBoolean": active]
            return complex("OrganisationRole", [first] + periods + [last])
        }
        let type = coding(englandCodes + "ODSDateTime", "LastChangeDate", "Last Change Date")
        let changed: [JSONValue] = [
            ["url": "type", "valueCoding": type],
            ["url": "dateTime", "valueDateTime": .string(lastChangeDate)],
        ]
        var json = head("Organization", id: code)
        json["extension"] = .array(held + [complex("TypedDateTime", changed)])
        json["identifier"] = [
            ["use": "official", "system": .string(PatientShapes.odsSystem), "value": .string(code)]
        ]
        json["active"] = active
        json["type"] = [
            concept(englandCodes + "ODSRecordUseType", "Full", "Full"),
            concept(odsCodes + "ODSRecordClass", "RC1", "HSCOrg"),
        ]
        json["name"] = .string(name)
        if let phone = text(self[.phone]) {
            json["telecom"] = [["system": "phone", "value": phone]]
        }
        var address = JSONObject()
        if !lines.isEmpty { address["line"] = .array(lines.map(JSONValue.string)) }
        address["city"] = text(self[.city])
        address["district"] = text(self[.county])
        address["postalCode"] = text(self[.postcode])
        address["country"] = text(self[.country])
        if !address.members.isEmpty { json["address"] = [.object(address)] }
        return .object(json)
    }

    fileprivate func head(_ type: String, id: String) -> JSONObject {
        let meta: JSONValue = [
            "versionId": .string(self[.version]), "lastUpdated": .string(self[.updated]),
            "profile": [.string("https://fhir.hl7.org.uk/StructureDefinition/UKCore-" + type)],
        ]
        return JSONObject(["resourceType": .string(type), "id": .string(id), "meta": meta])
    }
}

extension Affiliation {
    func resource(on day: String) -> JSONValue {
        func reference(_ code: String) -> JSONValue {
            [
                "reference": .string("Organization/" + code),
                "identifier": ["system": .string(PatientShapes.odsSystem), "value": .string(code)],
            ]
        }
        let dates = period(start, end)
        var json = source.head("OrganizationAffiliation", id: id)
        if dates != nil { json["extension"] = .array(typedPeriods(dates)) }
        json["identifier"] = [["system": "urn:spine:ods:relationship", "value": .string(id)]]
        json["active"] = .bool(isActive(on: day))
        json["period"] = dates
        json["organization"] = reference(source.code)
        json["participatingOrganization"] = reference(target)
        json["code"] = [
            concept(odsCodes + "ODSRelationship", relationship.code, relationship.display)
        ]
        return .object(json)
    }
}

private let odsCodes = "https://digital.nhs.uk/services/organisation-data-service/CodeSystem/"
private let englandCodes = "https://fhir.nhs.uk/England/CodeSystem/England-"

private func text(_ value: String) -> JSONValue? { value.isEmpty ? .none : .some(.string(value)) }

private func coding(_ system: String, _ code: String, _ display: String?) -> JSONValue {
    let coding: JSONValue = ["system": .string(system), "code": .string(code)]
    return coding.with("display", display.map(JSONValue.string))
}

private func concept(_ system: String, _ code: String, _ display: String?) -> JSONValue {
    ["coding": [coding(system, code, display)]]
}

private func complex(_ name: String, _ parts: [JSONValue]) -> JSONValue {
    [
        "url": .string("https://fhir.nhs.uk/England/StructureDefinition/Extension-England-" + name),
        "extension": .array(parts),
    ]
}

/// FHIR forbids a start after the end.
private func period(_ start: String, _ end: String) -> JSONValue? {
    var period = JSONObject()
    if end.isEmpty || start <= end { period["start"] = text(start) }
    period["end"] = text(end)
    return period.members.isEmpty ? .none : .some(.object(period))
}

/// The files have one pair of dates, which stands for both types.
private func typedPeriods(_ period: JSONValue?) -> [JSONValue] {
    guard let period else { return [] }
    return ["Legal", "Operational"].map { (name: String) in
        let type = coding(englandCodes + "PeriodType", name, name)
        return complex(
            "TypedPeriod",
            [["url": "dateType", "valueCoding": type], ["url": "period", "valuePeriod": period]])
    }
}
