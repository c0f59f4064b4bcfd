import Foundation

private typealias E = EPSElements

/// What a pharmacy did about one item.
public struct DispenseOutcome: Sendable, Hashable {
    /// The code of `medicationdispense-type`.
    let code: String
    /// nil for the prescribed quantity.
    let quantity: FHIRDecimal?

    /// The prescribed quantity was supplied.
    public static let dispensed = Self(code: "0001", quantity: nil)
    /// Nothing was supplied, and nothing will be.
    public static let notDispensed = Self(code: "0002", quantity: 0)
    /// Nothing was supplied yet.
    public static let owing = Self(code: "0004", quantity: 0)

    /// This quantity was supplied, in the prescribed unit, and the rest is owed.
    public static func partial(_ quantity: FHIRDecimal) -> Self {
        Self(code: "0003", quantity: quantity)
    }

    /// This quantity completes the item, as after a partial supply.
    public static func completed(with quantity: FHIRDecimal) -> Self {
        Self(code: "0001", quantity: quantity)
    }

    /// For an item that the caller says nothing of. One that is closed stays as it is.
    static func assumed(for item: ReleasedPrescription.Item) throws(FHIRError) -> Self {
        guard !item.hasPendingCancellation else {
            throw .invalid("item \(item.id) is marked for cancellation, so it needs an outcome")
        }
        return switch item.request["status"].string {
        case "cancelled": Self(code: "0005", quantity: 0)
        case "completed": .completed(with: 0)
        case "stopped": .notDispensed
        default: .dispensed
        }
    }
}

extension EPSMessage where Reply == EPSRelease {
    /// Downloads one prescription. Of several pharmacies one wins, and the others are refused with
    /// `PRESCRIPTION_WITH_ANOTHER_DISPENSER`.
    public static func release(_ prescriptionID: String, by pharmacy: EPSAgent) -> Self {
        release(
            pharmacy, [["name": "group-identifier", "valueIdentifier": E.group(prescriptionID)]])
    }

    /// Downloads up to 25 prescriptions that are nominated to the pharmacy. Send new ones until a reply has no
    /// prescription and no new failure.
    public static func releaseNominated(to pharmacy: EPSAgent) -> Self { release(pharmacy, []) }

    private static func release(_ pharmacy: EPSAgent, _ selection: [FHIRJSON]) -> Self {
        let parameters: [FHIRJSON] = [
            ["name": "owner", "resource": pharmacy.organisation],
            ["name": "status", "valueCode": "accepted"],
            ["name": "agent", "resource": pharmacy.role(at: nil)],
        ]
        let body: FHIRJSON = [
            "resourceType": "Parameters", "parameter": FHIRJSON(selection + parameters),
        ]
        return Self(body: body, destination: .release) { _, response throws(FHIRError) in
            try EPSRelease(response)
        }
    }
}

extension EPSMessage where Reply == EPSReceipt {
    /// Returns a prescription of which nothing was dispensed, so that another pharmacy can download it.
    ///
    /// - Parameter reason: a code of `EPS-task-dispense-return-status-reason`, such as `0001` for non-attendance.
    public static func giveBack(
        _ prescription: ReleasedPrescription, by pharmacy: EPSAgent, reason: String
    ) -> Self {
        task(
            prescription, pharmacy, status: "rejected",
            focus: prescription.message.messageID ?? UUID.newText(),
            reason: E.concept(E.codeSystem("EPS-task-dispense-return-status-reason"), reason))
    }

    /// Reports what was supplied, or amends an earlier report.
    ///
    /// - Parameters:
    ///   - outcomes: by item ID. **An open item that is left out counts as fully dispensed.**
    ///   - messageID: of the notification to amend, from its ``EPSReceipt``.
    /// - Throws: `invalidArgument` for an ID that is not one of the prescription's items, and if an item that is marked
    ///   for cancellation is left out.
    public static func dispense(
        _ prescription: ReleasedPrescription, by pharmacy: EPSAgent,
        outcomes: [String: DispenseOutcome] = [:], replacing messageID: String? = nil
    ) throws(FHIRError) -> Self {
        if let unknown = Set(outcomes.keys).subtracting(prescription.items.map(\.id)).min() {
            throw .invalid("prescription \(prescription.id) has no item \(unknown)")
        }
        let results = try prescription.items.map { item throws(FHIRError) -> DispenseOutcome in
            if let outcome = outcomes[item.id] { outcome } else { try .assumed(for: item) }
        }
        // The message must state the status that its items add up to.
        let codes = Set(results.map(\.code))
        let status: PrescriptionStatus =
            !codes.isDisjoint(with: ["0003", "0004"])
            ? .active : codes.contains("0001") ? .dispensed : .notDispensed
        let site = UUID.newURN()
        let dispenses = zip(prescription.items, results).map { item, outcome in
            var resource = dispense(item, of: prescription, outcome, pharmacy.role(at: site))
            resource["extension"] = [status.extension]
            return (UUID.newURN(), resource)
        }
        let body = E.message(
            "dispense-notification", from: pharmacy, replacing: messageID,
            dispenses + [(site, pharmacy.organisation)])
        return Self(body, to: .dispensing)
    }

    /// Withdraws the latest dispense notification.
    ///
    /// - Parameters:
    ///   - messageID: of that notification, from its ``EPSReceipt``.
    ///   - reason: a code of `EPS-task-dispense-withdraw-reason`, such as `QU` for a quantity update.
    public static func withdraw(
        _ messageID: String, of prescription: ReleasedPrescription, by pharmacy: EPSAgent,
        reason: String
    ) -> Self {
        task(
            prescription, pharmacy, status: "in-progress", focus: messageID,
            reason: E.concept(E.codeSystem("EPS-task-dispense-withdraw-reason"), reason))
    }

    /// Claims payment, or amends the claim. Add any charges and endorsements to `body["item"][0]`.
    ///
    /// - Parameters:
    ///   - exemption: a code of `prescription-charge-exemption`.
    ///   - messageID: of the claim to amend, from its ``EPSReceipt``.
    public static func claim(
        _ prescription: ReleasedPrescription, by pharmacy: EPSAgent, exemption: String? = nil,
        replacing messageID: String? = nil
    ) -> Self {
        let terminology = "http://terminology.hl7.org/CodeSystem/"
        let group: FHIRJSON = [
            "url": FHIRJSON(E.extensionURL("DM-GroupIdentifier")),
            "extension": [["url": "shortForm", "valueIdentifier": E.group(prescription.id)]],
        ]
        let exemptions = E.codeSystem("prescription-charge-exemption")
        let item: FHIRJSON = [
            "extension": prescription.repeatInformation, "sequence": 1,
            "productOrService": E.concept(E.snomed, "16076005", "Prescription"),
            "programCode": exemption.map { [E.concept(exemptions, $0)] } ?? .null,
        ]
        // T1450 is the NHS Business Services Authority.
        let insurance: FHIRJSON = [
            "sequence": 1, "focal": true, "coverage": E.organisation("T1450"),
        ]
        let body: FHIRJSON = [
            "resourceType": "Claim", "contained": pharmacy.contained,
            "extension": E.replacement(of: messageID), "identifier": [E.uuid()], "status": "active",
            "type": E.concept(terminology + "claim-type", "pharmacy"), "use": "claim",
            "patient": E.patient(prescription.nhsNumber), "created": E.now(),
            "provider": E.reference("#role"),
            "priority": E.concept(terminology + "processpriority", "normal"),
            "prescription": ["extension": [group], "display": "The order"],
            "insurance": [insurance], "item": [item],
        ]
        return Self(body, to: .claim)
    }

    private static func dispense(
        _ item: ReleasedPrescription.Item, of prescription: ReleasedPrescription,
        _ outcome: DispenseOutcome, _ role: FHIRJSON
    ) -> FHIRJSON {
        let subject = E.patient(prescription.nhsNumber)
        var quantity = item.request["dispenseRequest"]["quantity"]
        // The other elements may refer to entries of the order, which this message lacks.
        var request: FHIRJSON = [
            "resourceType": "MedicationRequest", "id": "item", "subject": subject,
            "dispenseRequest": ["quantity": quantity],
        ]
        for name in [
            "identifier", "status", "intent", "medicationCodeableConcept", "groupIdentifier",
            "courseOfTherapyType", "dosageInstruction",
        ] {
            request[name] = item.request[name]
        }
        if !prescription.repeatInformation.isNull {
            request["basedOn"] = [
                ["extension": prescription.repeatInformation, "display": "The order"]
            ]
        }
        if let supplied = outcome.quantity { quantity["value"] = FHIRJSON(supplied) }
        return [
            "resourceType": "MedicationDispense", "contained": [role, request],
            "identifier": [E.identifier("prescription-dispense-item-number", UUID.newText())],
            "status": "completed",
            "medicationCodeableConcept": request["medicationCodeableConcept"],
            "subject": subject, "performer": [["actor": E.reference("#role")]],
            "authorizingPrescription": [E.reference("#item")],
            "type": E.concept(E.codeSystem("medicationdispense-type"), outcome.code),
            "quantity": quantity, "whenHandedOver": E.now(),
        ]
    }

    private static func task(
        _ prescription: ReleasedPrescription, _ pharmacy: EPSAgent, status: FHIRJSON, focus: String,
        reason: FHIRJSON
    ) -> Self {
        let body: FHIRJSON = [
            "resourceType": "Task", "contained": pharmacy.contained,
            "extension": prescription.repeatInformation, "identifier": [E.uuid()],
            "groupIdentifier": E.group(prescription.id), "status": status, "statusReason": reason,
            "intent": "order", "focus": ["type": "Bundle", "identifier": E.uuid(focus)],
            "for": E.patient(prescription.nhsNumber), "authoredOn": E.now(),
            "requester": E.reference("#role"), "owner": E.organisation(pharmacy.odsCode),
        ]
        return Self(body, to: .task)
    }
}
