import JSON

/// The bodies of the responses to messages. They depend only on what is stored, so a retry gets the same bytes.
package enum PrescriptionResponses {
    /// - Parameter prescription: as the message left it.
    package static func accepted(_ message: PrescriptionMessage, _ prescription: Prescription)
        -> JSONValue
    {
        let step = prescription.steps[prescription.steps.count - 1]
        let time = step.time
        var warnings: [String] = []
        if message.isClaim, message.patient != prescription.patient {
            warnings.append(
                "The claim's NHS number is not that of the prescription. It has been stored with the prescription's"
            )
        }
        if step.kind == .order, time >= prescription.validity.upperBound {
            warnings.append("The prescription's validityPeriod has ended, so it cannot be released")
        }
        if case .dispense = message.content {
            if let suspension = step.reason.flatMap(Prescription.Suspension.init(rawValue:)) {
                warnings.append(
                    "\(suspension.cause). The notification is recorded. Supply nothing more")
            }
            for (index, status) in step.items.enumerated()
            where (status.isOpen || status == .dispensed)
                && prescription.cancellation(of: index) != nil
            {
                warnings.append(
                    "The prescriber has asked to cancel the item \(prescription.items[index].id)")
            }
            if step.status == .active, !step.items.contains(where: \.isOpen) {
                warnings.append(
                    "Every item is finished, but the status is 0003. It must become 0006 or 0007 before a claim"
                )
            }
        }
        let issues: [JSONValue] =
            [["severity": "information", "code": "informational"]]
            + warnings.map {
                ["severity": "warning", "code": "business-rule", "diagnostics": .string($0)]
            }
        return [
            "resourceType": "OperationOutcome", "meta": ["lastUpdated": EPSTerms.instant(time)],
            "issue": .array(issues),
        ]
    }

    /// The cancellation's own resources, with its outcome on the MedicationRequest.
    package static func cancellation(
        _ message: PrescriptionMessage, _ outcome: LifeCycle.Cancellation,
        of prescription: Prescription, at time: Int64, requestID: String
    ) -> JSONValue {
        let holder = prescription.holder(of: prescription.currentIssue(at: time).number)
        let history = EPSTerms.part(
            EPSTerms.url("DM-PrescriptionStatusHistory"),
            [
                EPSTerms.part(
                    "status", "valueCoding",
                    EPSTerms.coding(
                        "medicationrequest-status-history", outcome.rawValue, outcome.display)),
                EPSTerms.part("statusDate", "valueDateTime", EPSTerms.instant(time)),
            ])
        let status: JSONValue =
            switch outcome {
            case .done, .alreadyCancelled: "cancelled"
            case .markedWithDispenser, .markedActive, .markedByAnother: "active"
            case .dispensed: "completed"
            case .expired, .notDispensed: "stopped"
            }
        let bundle = mapResources(of: message.body) { resource in
            switch resource["resourceType"]?.string {
            case "MessageHeader":
                return responseHeader(resource, to: message.organisation, requestID: requestID)
            case "MedicationRequest":
                let supply = holder.map {
                    (resource["dispenseRequest"] ?? [:])
                        .with("performer", EPSTerms.organisation($0.organisation))
                }
                return adding([history], to: resource).with("status", status)
                    .with("dispenseRequest", supply ?? resource["dispenseRequest"])
            default: return resource
            }
        }
        return bundle.withID(requestID).with("timestamp", EPSTerms.instant(time))
            .with("identifier", EPSTerms.identifier(EPSTerms.uuid, requestID))
    }

    /// The order as a pharmacy downloads it.
    ///
    /// - Parameter prescription: as the release left it.
    package static func released(_ order: JSONValue, of prescription: Prescription) -> JSONValue {
        let step = prescription.steps[prescription.steps.count - 1]
        return mapResources(of: order.with("meta", nil)) { resource in
            guard let index = prescription.index(of: resource) else { return resource }
            let isPending = step.items[index].isOpen && prescription.cancellation(of: index) != nil
            var item = prescription.described(resource, at: index, step.items[index])
            if isPending { item = adding([pending(["lineItem": true])], to: item) }
            guard prescription.isRepeatDispensing else { return item }
            let repeats = EPSTerms.repeats(
                allowed: prescription.items[index].issues - 1, issued: step.issue - 1)
            let review = resource.part(EPSTerms.ukCoreRepeats)?.items("extension") ?? []
            let count = "numberOfPrescriptionsIssued"
            let issued = EPSTerms.part(
                EPSTerms.ukCoreRepeats,
                review.filter { $0["url"]?.string != count }
                    + [EPSTerms.part(count, "valueUnsignedInt", EPSTerms.number(step.issue))])
            let basis: JSONValue = [
                "extension": [repeats],
                "identifier": EPSTerms.identifier(
                    EPSTerms.itemNumber, prescription.items[index].id),
            ]
            return adding([issued], to: item).with("basedOn", [basis])
        }
    }

    /// A restricted patient's order without the nominated pharmacy, and with a label that says that it is redacted.
    package static func withoutNomination(_ order: JSONValue) -> JSONValue {
        let label: JSONValue = [
            "system": "http://terminology.hl7.org/CodeSystem/v3-ObservationValue",
            "code": "REDACTED",
        ]
        return mapResources(of: order.with("meta", ["security": [label]])) {
            $0["resourceType"] == "MessageHeader"
                ? $0.with("destination", nil)
                : $0.with("dispenseRequest", $0["dispenseRequest"]?.with("performer", nil))
        }
    }

    /// - Parameter failed: an OperationOutcome for each prescription that could not be released.
    package static func release(
        passed: [JSONValue], failed: [JSONValue], at time: Int64, requestID: String
    ) -> JSONValue {
        func parameter(_ name: String, _ resources: [JSONValue]) -> JSONValue {
            let bundle: JSONValue = [
                "resourceType": "Bundle", "meta": ["lastUpdated": EPSTerms.instant(time)],
                "identifier": EPSTerms.identifier(EPSTerms.uuid, requestID), "type": "searchset",
                "total": EPSTerms.number(resources.count),
            ]
            let entries: [JSONValue] = resources.map { resource in
                let entry: JSONValue = ["search": ["mode": "match"], "resource": resource]
                return entry.with(
                    "fullUrl", resource["id"]?.string.map { .string("urn:uuid:" + $0) })
            }
            return ["name": .string(name), "resource": bundle.with("entry", items: entries)]
        }
        return [
            "resourceType": "Parameters", "id": .string(requestID),
            "parameter": [
                parameter("passedPrescriptions", passed), parameter("failedPrescriptions", failed),
            ],
        ]
    }

    /// Adds the pharmacy that has the prescription to an OperationOutcome.
    ///
    /// - Parameter release: the stored message with which it released the prescription; nil if that is gone.
    package static func naming(_ pharmacy: String, from release: JSONValue?, in outcome: JSONValue)
        -> JSONValue
    {
        let owner = release?.items("entry").first?["resource"]?.items("parameter")
            .first { $0["name"] == "owner" }?["resource"]
        var shown: JSONValue = [
            "resourceType": "Organization", "id": "dispenser",
            "identifier": [EPSTerms.identifier(EPSTerms.ods, pharmacy)],
        ]
        for name in ["name", "telecom", "address"] { shown = shown.with(name, owner?[name]) }
        let link = EPSTerms.part(
            EPSTerms.url("Spine-supportingInfo"), "valueReference", ["reference": "#dispenser"])
        return outcome.with("contained", [shown]).with("extension", [link])
    }

    /// - Parameter flags: by `prescription` or `lineItem`.
    static func pending(_ flags: KeyValuePairs<String, Bool>) -> JSONValue {
        EPSTerms.part(
            EPSTerms.url("PendingCancellation"),
            flags.map { EPSTerms.part($0 + "PendingCancellation", "valueBoolean", .bool($1)) })
    }

    /// Replaces the sender's extensions with the same URLs.
    static func adding(_ extensions: [JSONValue], to resource: JSONValue) -> JSONValue {
        let kept = resource.items("extension").filter { old in
            !extensions.contains { $0["url"] == old["url"] }
        }
        return resource.with("extension", items: kept + extensions)
    }

    private static func mapResources(of bundle: JSONValue, _ change: (JSONValue) -> JSONValue)
        -> JSONValue
    {
        bundle.with(
            "entry",
            items: bundle.items("entry").map { $0.with("resource", $0["resource"].map(change)) })
    }

    private static func responseHeader(_ sent: JSONValue, to sender: String, requestID: String)
        -> JSONValue
    {
        let destination: JSONValue = [
            "endpoint": sent["source"]?["endpoint"] ?? .string("urn:ods:\(sender)"),
            "receiver": EPSTerms.organisation(sender),
        ]
        let header: JSONValue = [
            "resourceType": "MessageHeader",
            "eventCoding": EPSTerms.coding(
                "message-event", "prescription-order-response", "Prescription Order Response"),
            "destination": [destination], "source": ["endpoint": "urn:spine:eps"],
            "response": ["identifier": .string(requestID), "code": "ok"],
        ]
        return header.with("focus", sent["focus"])
    }
}

extension Prescription {
    /// Of a MedicationRequest among the items; nil for another resource.
    func index(of resource: JSONValue) -> Int? {
        guard resource["resourceType"] == "MedicationRequest" else { return nil }
        let id = EPSTerms.value(EPSTerms.itemNumber, of: resource)?.lowercased()
        return items.firstIndex { $0.id == id }
    }

    /// An item of the order, with its status in one issue.
    func described(_ request: JSONValue, at index: Int, _ status: ItemStatus) -> JSONValue {
        let information = EPSTerms.part(
            EPSTerms.url("EPS-DispensingInformation"),
            [EPSTerms.part("dispenseStatus", "valueCoding", EPSTerms.coding(status))])
        let shown: JSONValue =
            switch status {
            case .dispensed: "completed"
            case .cancelled: "cancelled"
            case .notDispensed, .expired: "stopped"
            case .partial, .owing, .toBeDispensed, .withDispenser: "active"
            }
        let reason: JSONValue? = cancellation(of: index)?.reason.map {
            ["coding": [EPSTerms.coding("medicationrequest-status-reason", $0)]]
        }
        return PrescriptionResponses.adding([information], to: request).with("status", shown)
            .with("statusReason", reason)
    }
}
