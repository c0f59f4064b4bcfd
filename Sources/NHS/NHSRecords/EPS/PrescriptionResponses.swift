import FHIRSearch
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
        if step.kind == .order, !prescription.isRepeatDispensing,
            MessageReader(body: message.body).resources("MedicationRequest").contains(where: {
                EPSTerms.integer($0["dispenseRequest"]?["numberOfRepeatsAllowed"]) ?? 0 > 0
            })
        {
            warnings.append(
                "The prescription has one issue. numberOfRepeatsAllowed adds issues only with the course \(Prescription.repeatDispensing)"
            )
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

    /// The order as a pharmacy downloads it.
    ///
    /// - Parameter prescription: as the release left it.
    package static func released(_ order: JSONValue, of prescription: Prescription) -> JSONValue {
        let step = prescription.steps[prescription.steps.count - 1]
        guard var bundle = order.object else { return order }
        bundle["meta"] = nil
        if bundle["timestamp"] == nil {
            bundle["timestamp"] = EPSTerms.instant(prescription.steps[0].time)
        }
        func released(_ resource: JSONValue, at index: Int) -> JSONValue {
            let isPending = step.items[index].isOpen && prescription.cancellation(of: index) != nil
            var added: [JSONValue] = []
            var status = EPSTerms.coding(step.items[index])
            if step.items[index] == .cancelled {
                // The tracker spells it with another capital.
                status = status.with("display", "Item cancelled")
                if let cancel = prescription.cancellation(of: index) {
                    added.append(statusHistory(.done, at: cancel.time))
                }
            }
            added.append(
                dispensing(
                    status, lastSupply: prescription.lastSupply(of: index, before: step.issue)))
            var item = adding(
                added, to: prescription.described(resource, at: index, step.items[index]))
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
                // A release has the two counts in the opposite order to the tracker.
                "extension": [
                    repeats.with("extension", items: repeats.items("extension").reversed())
                ],
                "identifier": EPSTerms.identifier(
                    EPSTerms.itemNumber, prescription.items[index].id),
            ]
            return adding([issued], to: item).with("basedOn", [basis])
        }
        var entries: [JSONValue] = arranged(order.items("entry"), by: leadingTypes)
        for at in entries.indices {
            guard let resource = entries[at]["resource"],
                let index = prescription.index(of: resource)
            else { continue }
            entries[at] = entries[at].with("resource", released(resource, at: index))
        }
        bundle["entry"] = entries.isEmpty ? nil : .array(entries)
        return .object(bundle)
    }

    /// A restricted patient's order lacks the nominated pharmacy, and has a label that says that it is redacted.
    package static let orderProfile = Redaction.Profile(
        hiddenInEntries: [
            (type: "MessageHeader", path: ["destination"]),
            (type: nil, path: ["dispenseRequest", "performer"]),
        ],
        label: [
            "system": "http://terminology.hl7.org/CodeSystem/v3-ObservationValue",
            "code": "REDACTED",
        ])

    /// - Parameter failed: an OperationOutcome for each prescription that could not be released.
    package static func release(
        passed: [JSONValue], failed: [JSONValue], at time: Int64, requestID: String
    ) -> JSONValue {
        let meta: JSONValue = EPSTerms.object("lastUpdated", EPSTerms.instant(time))
        let identifier: JSONValue = EPSTerms.identifier(EPSTerms.uuid, requestID)
        func parameter(_ name: String, _ number: Int, _ resources: [JSONValue]) -> JSONValue {
            let entries: [JSONValue] = resources.map { resource in
                var entry: [JSONObject.Member] = []
                entry.reserveCapacity(3)
                entry.append(.init("search", matchMode))
                entry.append(.init("resource", dated(resource, at: time)))
                if let id = resource["id"]?.string {
                    entry.append(.init("fullUrl", .string("urn:uuid:" + id)))
                }
                return .object(JSONObject(entry))
            }
            let bundle: [JSONObject.Member] = [
                .init("resourceType", "Bundle"), .init("id", .string(derivedID(requestID, number))),
                .init("meta", meta), .init("identifier", identifier), .init("type", "searchset"),
                .init("link", releaseLinks), .init("total", EPSTerms.number(resources.count)),
                // Clients take the length of `entry`, although FHIR allows no empty list.
                .init("entry", .array(entries)),
            ]
            return EPSTerms.object("name", .string(name), "resource", .object(JSONObject(bundle)))
        }
        return [
            "resourceType": "Parameters", "id": .string(requestID),
            "parameter": [
                parameter("passedPrescriptions", 1, passed),
                parameter("failedPrescriptions", 2, failed.map { arranged($0, by: leadingTypes) }),
            ],
        ]
    }

    /// The link is relative, so that a retry gets the same bytes from every member.
    private static let releaseLinks: JSONValue = [["relation": "self", "url": "Task/$release"]]
    private static let matchMode: JSONValue = ["mode": "match"]
    private static let dispensingURL: String = EPSTerms.url("EPS-DispensingInformation")

    /// Adds the pharmacy that has the prescription to an OperationOutcome.
    ///
    /// - Parameter release: the stored message with which it released the prescription; nil if that is gone.
    package static func naming(_ pharmacy: String, from release: JSONValue?, in outcome: JSONValue)
        -> JSONValue
    {
        let owner = parameter("owner", of: release)
        var shown: JSONValue = [
            "resourceType": "Organization", "id": "dispenser",
            "identifier": [EPSTerms.identifier(EPSTerms.ods, pharmacy)],
        ]
        for name in ["name", "telecom", "address"] { shown = shown.with(name, owner?[name]) }
        let link = EPSTerms.part(
            EPSTerms.url("Spine-supportingInfo"), "valueReference", ["reference": "#dispenser"])
        return outcome.with("contained", [shown]).with("extension", [link])
    }

    /// Gives an OperationOutcome its `meta.lastUpdated`, unless it has a `meta`.
    package static func dated(_ body: JSONValue, at time: Int64) -> JSONValue {
        guard body.has("resourceType", equalTo: "OperationOutcome"), var outcome = body.object,
            outcome["meta"] == nil
        else { return body }
        outcome.set("meta", to: ["lastUpdated": EPSTerms.instant(time)], after: "resourceType")
        return .object(outcome)
    }

    /// - Parameter release: a stored message.
    static func parameter(_ name: JSONValue, of release: JSONValue?) -> JSONValue? {
        release?.items("entry").first?["resource"]?.items("parameter")
            .first { $0["name"] == name }?["resource"]
    }

    static func dispensing(_ status: JSONValue, lastSupply: Int64? = nil) -> JSONValue {
        var parts = [EPSTerms.part("dispenseStatus", "valueCoding", status)]
        if let instant = lastSupply.flatMap({ EPSTerms.instant($0).string }) {
            parts.append(
                EPSTerms.part("dateLastDispensed", "valueDate", .string(String(instant.prefix(10))))
            )
        }
        return EPSTerms.part(dispensingURL, parts)
    }

    /// - Parameter flags: by `prescription` or `lineItem`.
    static func pending(_ flags: KeyValuePairs<String, Bool>) -> JSONValue {
        EPSTerms.part(
            EPSTerms.url("PendingCancellation"),
            flags.map { EPSTerms.part($0 + "PendingCancellation", "valueBoolean", .bool($1)) })
    }

    /// Replaces the sender's extensions with the same URLs.
    static func adding(_ extensions: [JSONValue], to resource: JSONValue, inFront: Bool = false)
        -> JSONValue
    {
        let kept = resource.items("extension").filter { old in
            !extensions.contains { $0["url"] == old["url"] }
        }
        return resource.with("extension", items: inFront ? extensions + kept : kept + extensions)
    }

    static func mapResources(of bundle: JSONValue, _ change: (JSONValue) -> JSONValue)
        -> JSONValue
    {
        bundle.with(
            "entry",
            items: bundle.items("entry").map { $0.with("resource", $0["resource"].map(change)) })
    }

    /// Clients find these entries by their position.
    static let leadingTypes = ["MessageHeader", "MedicationRequest", "Patient"]

    /// Puts the entries of these types first, and gives a resource without an id the UUID of its entry.
    static func arranged(_ bundle: JSONValue, by types: [String]) -> JSONValue {
        bundle.with("entry", items: arranged(bundle.items("entry"), by: types))
    }

    private static func arranged(_ given: [JSONValue], by types: [String]) -> [JSONValue] {
        var entries: [JSONValue] = given
        let ranks: [Int] = given.indices.map { at in
            guard let resource = given[at]["resource"] else { return types.count }
            if resource["id"] == nil, let id = given[at]["fullUrl"]?.string?.lastCharacters(36),
                id.isUUID
            {
                entries[at] = given[at].with("resource", resource.withID(id))
            }
            return resource["resourceType"]?.string.flatMap { types.firstIndex(of: $0) }
                ?? types.count
        }
        var ordered: [JSONValue] = []
        ordered.reserveCapacity(entries.count)
        for rank in 0...types.count {
            for at in ranks.indices where ranks[at] == rank { ordered.append(entries[at]) }
        }
        return ordered
    }

    /// Another UUID for each number from 1 to 15, which a retry gets again.
    static func derivedID(_ uuid: String, _ number: Int) -> String {
        String((uuid.first?.hexDigitValue ?? 0) ^ number, radix: 16) + String(uuid.dropFirst())
    }
}

extension Prescription {
    /// Of a MedicationRequest among the items; nil for another resource.
    func index(of resource: JSONValue) -> Int? {
        guard resource.has("resourceType", equalTo: "MedicationRequest") else { return nil }
        let id = EPSTerms.value(EPSTerms.itemNumber, of: resource)?.inLowerCase
        return items.firstIndex { $0.id == id }
    }

    /// An item of the order, with its status in one issue.
    func described(_ request: JSONValue, at index: Int, _ status: ItemStatus) -> JSONValue {
        let shown: JSONValue =
            switch status {
            case .dispensed: "completed"
            case .cancelled: "cancelled"
            case .notDispensed, .expired: "stopped"
            case .partial, .owing, .toBeDispensed, .withDispenser: "active"
            }
        let reason: JSONValue? = cancellation(of: index)?.reason.map {
            ["coding": [PrescriptionResponses.reason($0)]]
        }
        guard var item = request.object else { return request }
        item["status"] = shown
        item["statusReason"] = reason
        return .object(item)
    }
}
