import FHIRSearch
import FHIRValidation
import JSON

/// A stored RelatedPerson as PDS returns it. There, `patient` names the related person's own record.
package enum RelatedPersonView {
    private static let relationshipTypes =
        "http://hl7.org/fhir/ValueSet/relatedperson-relationshiptype"
    private static let additionalRoles =
        "https://fhir.nhs.uk/R4/CodeSystem/UKCore-AdditionalRelatedPersonRole"
    /// The code systems of the value set, which PDS uses as a system itself.
    private static let standardSystems = [
        relationshipTypes, "http://terminology.hl7.org/CodeSystem/v3-RoleCode",
        "http://terminology.hl7.org/CodeSystem/v2-0131",
    ]

    /// PDS's view of a restricted relative. `resource` shows only extensions that give no location.
    package static let profile = Redaction.Profile(
        always: ["resourceType", "id", "patient", "relationship", "active", "period", "extension"],
        ifRestricted: ["name"], isOverridable: false)

    /// The related person's own NHS number.
    package static func number(of stored: JSONObject) -> String? {
        (stored["identifier"]?.array ?? []).lazy
            .filter { $0["system"]?.string == NHSNumber.system }
            .compactMap { $0["value"]?.string }.first(where: NHSNumber.isValid)
    }

    /// - Parameter number: the NHS number to show.
    package static func resource(_ stored: JSONValue, number: String?) -> JSONValue {
        var person = stored
        for list in [PatientList.name, .address, .telecom] {
            person = person.with(
                list.rawValue, items: list.adapted(person.items(list.rawValue)).map(\.item))
        }
        var patient: JSONValue = ["type": "Patient"]
        if let number {
            patient = patient.with(
                "identifier", ["system": .string(NHSNumber.system), "value": .string(number)])
        }
        let head = JSONObject([
            "resourceType": "RelatedPerson", "id": stored["id"] ?? .null, "patient": patient,
            "relationship": [["coding": .array(relationship(person))]],
        ])
        let details = PatientShapes.relatedPerson.pruned(person)?.object?.members ?? []
        return .object(JSONObject(head.members + details))
    }

    private static func relationship(_ person: JSONValue) -> [JSONValue] {
        let codings = person.items("relationship").flatMap { $0.items("coding") }
            .compactMap { coding -> JSONValue? in
                guard let system = coding["system"]?.string, let code = coding["code"]?.string,
                    system == additionalRoles || standardSystems.contains(system)
                else { return nil }
                let shown: JSONValue = [
                    "system": .string(system == additionalRoles ? system : relationshipTypes),
                    "code": .string(code),
                ]
                return shown.with("display", coding["display"])
            }
        let unspecified: JSONValue = [
            "system": .string(additionalRoles), "code": "NotSpecified", "display": "Not Specified",
        ]
        return codings.isEmpty ? [unspecified] : Array(codings.prefix(3))
    }
}
