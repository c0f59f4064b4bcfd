import JSON

/// A patient's consent to have a summary. It is stored as a Consent (docs/formats/fhir-records.md).
package enum SummaryPermission: String, Sendable {
    /// A summary is kept, and a viewer must ask the patient first. It applies until a permission is set.
    case ask = "Ask"
    /// The patient has opted out.
    case no = "No"

    private static let system = "https://fhir.nhs.uk/CodeSystem/SCR-ACSPermission"

    package static let denial = ServiceError(
        .accessDenied, "There's no patient's consent to store SCR: the permission is No")

    package static var schema: Schema { shape.requestSchema }

    /// Reads the body of `$setPermission`. The legacy code `Yes` means `Ask`.
    package static func requested(in body: JSONValue) throws(ServiceError) -> (
        nhsNumber: String, permission: SummaryPermission
    ) {
        try shape.check(body, at: "")
        let parts = body.items("parameter").flatMap { $0.items("part") }
        let number = try SummarySubject.number(
            parts.first { $0["name"] == "nhsNumber" }?["valueString"]?.string,
            in: "the valueString of the part 'nhsNumber'")
        guard let coding = parts.first(where: { $0["name"] == "permissionCode" })?["valueCoding"]
        else {
            throw ServiceError(
                .missingValue, "Missing value - the valueCoding of the part 'permissionCode'")
        }
        return (number, coding["code"] == "No" ? .no : .ask)
    }

    /// Reads a stored Consent. Any sign of refusal counts as one, since it may have been edited at `/fhir`.
    ///
    /// - Parameter consent: nil if there is none.
    package init(consent: JSONValue?, of number: String) throws(ServiceError) {
        guard let consent else {
            self = .ask
            return
        }
        guard SummarySubject.isReference(consent["patient"], to: number) else {
            throw SummarySubject.damage("Consent", number, "it is not about this patient")
        }
        let provision = consent["provision"] ?? .null
        let codes = provision.items("securityLabel").filter { $0["system"]?.string == Self.system }
        let isInForce = consent["status"] == "active" || consent["status"] == "proposed"
        let permits = provision["type"] == "permit" && codes.map { $0["code"] } == ["Ask"]
        self = isInForce && permits ? .ask : .no
    }

    /// - Parameter date: when it was set; nil for the default, which the patient has not chosen.
    package func consent(of number: String, date: String?) -> JSONValue {
        let scope: JSONValue = [
            "system": "http://terminology.hl7.org/CodeSystem/consentscope",
            "code": "patient-privacy",
        ]
        let category: JSONValue = ["system": "http://loinc.org", "code": "59284-0"]
        let consent: JSONValue = [
            "resourceType": "Consent", "id": .string(SummarySubject.resourceID(number)),
            "status": date == nil ? "proposed" : "active", "scope": ["coding": [scope]],
            "category": [["coding": [category]]], "patient": SummarySubject.reference(number),
            "policy": [["uri": "urn:spine:scr"]],
            "provision": ["type": self == .ask ? "permit" : "deny", "securityLabel": [coding]],
        ]
        return consent.with("dateTime", date.map(JSONValue.string))
    }

    var coding: JSONValue { ["system": .string(Self.system), "code": .string(rawValue)] }

    private static let part = Shape.object(
        [
            "name": .code(["nhsNumber", "permissionCode"]),
            "valueCoding": .object(
                ["system": .code([system]), "code": .code(["Yes", "No", "Ask"])],
                required: ["system", "code"], isOpen: true),
        ], required: ["name"], isOpen: true)

    private static let shape = Shape.object(
        [
            "resourceType": .code(["Parameters"]),
            "parameter": .list(
                .object(
                    ["name": .code(["setPermissions"]), "part": .list(part, 2...2)],
                    required: ["name", "part"], isOpen: true), 1...1),
        ], required: ["resourceType", "parameter"], isOpen: true)
}
