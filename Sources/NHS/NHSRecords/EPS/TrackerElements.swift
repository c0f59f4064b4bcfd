import JSON

/// Parts of stored messages, and errors, in the forms of the tracker's published responses.
package enum TrackerElements {
    private static let itemFields: [String] = [
        "resourceType", "extension", "identifier", "category", "groupIdentifier",
        "courseOfTherapyType", "note", "dosageInstruction", "dispenseRequest", "substitution",
    ]
    private static let dispenseFields: [String] = [
        "resourceType", "extension", "statusReasonCodeableConcept", "type", "quantity",
        "daysSupply", "whenHandedOver", "dosageInstruction",
    ]

    /// An HTTP status in the code system `http-error-codes`; nil for a hold or a rate limit, which it has no code for.
    package static func error(_ status: Int) -> (code: String, issueType: String, display: String)?
    {
        switch status {
        case 409, 429: nil
        case 401:
            (
                "UNAUTHORIZED", "forbidden",
                "401: The Server deemed you unauthorized to make this request."
            )
        case 403: ("FORBIDDEN", "forbidden", "403: Failed to Authenticate with the Server.")
        case 404:
            ("NOT_FOUND", "not-found", "404: The Server was unable to find the specified resource.")
        case 408:
            ("TIMEOUT", "timeout", "408: The server has timed out whilst processing the request.")
        case ..<500: ("BAD_REQUEST", "value", "400: The Server was unable to process the request.")
        default:
            (
                "SERVER_ERROR", "exception",
                "500: The Server has encountered an error processing the request."
            )
        }
    }

    /// The more specific code is in `details.text`.
    package static func outcome(of cause: ServiceError) -> JSONValue? {
        guard let (code, type, display) = error(cause.status) else { return nil }
        let details: JSONValue = [
            "coding": [EPSTerms.coding("http-error-codes", code, display)],
            "text": .string(cause.code.rawValue),
        ]
        let issue: JSONValue = [
            "code": .string(type), "severity": cause.status < 500 ? "error" : "fatal",
            "diagnostics": .string(cause.diagnostics), "details": details,
        ]
        return ["resourceType": "OperationOutcome", "issue": [issue]]
    }

    /// The published responses have a list of identifiers here, where FHIR allows one.
    static func performer(_ code: String) -> JSONValue {
        ["identifier": [EPSTerms.identifier(EPSTerms.ods, code)]]
    }

    static func item(_ request: JSONValue) -> JSONValue {
        let item = medicine(request, fields: itemFields)
        guard var supply = request["dispenseRequest"] else { return item }
        if let code = EPSTerms.value(EPSTerms.ods, of: supply["performer"]) {
            supply = supply.with("performer", performer(code))
        }
        let sites: [String: String] = [
            "P1": "Other (e.g. Community Pharmacy)", "P2": "Appliance Contractor",
            "P3": "Dispensing Doctor", "0004": "None",
        ]
        let url = EPSTerms.url("DM-PerformerSiteType")
        if let code = supply.part(url)?["valueCoding"]?["code"]?.string {
            let coding = EPSTerms.coding("dispensing-site-preference", code, sites[code])
            supply = PrescriptionResponses.adding(
                [EPSTerms.part(url, "valueCoding", coding)], to: supply, inFront: true)
        }
        return item.with("dispenseRequest", supply)
    }

    /// Its first identifier is that of the item which it supplies.
    static func dispense(_ sent: JSONValue, of request: JSONValue?) -> JSONValue {
        let item: [JSONValue] =
            EPSTerms.value(EPSTerms.itemNumber, of: request).map {
                [EPSTerms.identifier(EPSTerms.itemNumber, $0)]
            } ?? []
        let type: JSONValue? = sent["type"]?.firstCode.flatMap(LifeCycle.ItemStatus.init).map {
            ["coding": [EPSTerms.coding($0)]]
        }
        var shown = medicine(sent, fields: dispenseFields)
        if let status = MessageReader.status(of: sent) {
            let part = EPSTerms.part(
                EPSTerms.url("EPS-TaskBusinessStatus"), "valueCoding", EPSTerms.coding(status))
            shown = PrescriptionResponses.adding([part], to: shown, inFront: true)
        }
        return shown.with("identifier", items: item + sent.items("identifier")).with("type", type)
    }

    static func address(_ sent: JSONValue) -> JSONValue {
        let parts: [JSONValue] =
            sent.items("line") + ["city", "district", "postalCode"].compactMap { sent[$0] }
        let text = parts.compactMap(\.string).joined(separator: ", ")
        return sent.with("text", sent["text"] ?? (text.isEmpty ? nil : .string(text)))
            .with("type", sent["type"] ?? "both")
    }

    /// How long one issue's supply lasts.
    static func timing(of request: JSONValue?) -> JSONValue? {
        let duration = request?["dispenseRequest"]?["expectedSupplyDuration"]
        guard let length = duration?["value"], let unit = duration?["code"] else { return nil }
        return ["repeat": ["frequency": 1, "period": length, "periodUnit": unit]]
    }

    /// Those fields of a resource, and its medicine with a name in `text`.
    private static func medicine(_ resource: JSONValue, fields: [String]) -> JSONValue {
        let concept = resource["medicationCodeableConcept"] ?? [:]
        let name: JSONValue? =
            concept["text"] ?? concept.items("coding").first?["display"]
            ?? resource["medicationReference"]?["display"]
        return JSONValue.object(
            JSONObject(resource.object?.members.filter { fields.contains($0.name) } ?? [])
        )
        .with("medicationCodeableConcept", concept.with("text", name ?? "Unnamed"))
    }
}
