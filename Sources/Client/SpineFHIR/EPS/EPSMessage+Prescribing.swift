import Foundation

private typealias E = EPSElements

extension EPSMessage where Reply == EPSReceipt {
    /// Orders a prescription, once ``EPSClient/sign(_:with:)`` has signed the message. A second order with its ID is
    /// refused with `DUPLICATE_PRESCRIPTION_ID`.
    public static func order(_ prescription: Prescription, by prescriber: EPSAgent) -> Self {
        let order = OrderEntries(prescription: prescription, prescriber: prescriber)
        let items = prescription.items.map { (UUID.newURN(), order.request(for: $0)) }
        return Self(
            E.message("prescription-order", from: prescriber, items + order.people),
            to: .prescribing)
    }

    /// An order with any bytes as its signature. A cluster that verifies signatures warns, and never releases it.
    public static func order(_ prescription: Prescription, by prescriber: EPSAgent, signature: Data)
        -> Self
    {
        order(prescription, by: prescriber).adding(signature: signature, at: E.now())
    }
}

extension EPSMessage where Reply == EPSCancellation {
    /// Cancels one item. Look at the reply: an item that a pharmacy holds is only marked for cancellation. If the order has
    /// not arrived, sending it throws with the service code `R-0008`, and it applies when the order does.
    ///
    /// - Parameter reason: a code of `medicationrequest-status-reason`, such as `0001` for a prescribing error.
    public static func cancel(
        _ item: Prescription.Item, of prescription: Prescription, by prescriber: EPSAgent,
        reason: String
    ) -> Self {
        let order = OrderEntries(prescription: prescription, prescriber: prescriber)
        var request = order.request(for: item)
        request["status"] = "cancelled"
        request["statusReason"] = E.concept(E.codeSystem("medicationrequest-status-reason"), reason)
        let body = E.message(
            "prescription-order-update", from: prescriber, [(UUID.newURN(), request)] + order.people
        )
        return Self(body: body, destination: .prescribing) { _, response throws(FHIRError) in
            guard let outcome = EPSCancellation(response.body) else {
                throw .missing("item status")
            }
            return outcome
        }
    }
}

/// What became of a request to cancel an item.
public struct EPSCancellation: Sendable {
    /// A code of `medicationrequest-status-history`, such as `R-0004` for an item that has been dispensed.
    public var code: String
    /// The code's meaning.
    public var text: String?
    /// The server's message, which names any pharmacy that holds the prescription.
    public var response: FHIRJSON

    /// This request cancelled the item.
    public var isCancelled: Bool { code == "R-0001" }
    /// A pharmacy holds the item, and it is cancelled if that returns it. Contact the pharmacy.
    public var isPending: Bool { code == "R-0002" || code == "R-0003" }
    /// Show these to the user. One may say that another practice wrote the prescription.
    public var warnings: [String] { response.taggedWarnings }

    init?(_ response: FHIRJSON) {
        let item = response.resources(ofType: "MedicationRequest").first ?? .null
        let status = item.nhsExtension("DM-PrescriptionStatusHistory").extension("status")
        guard let code = status["valueCoding"]["code"].string else { return nil }
        (self.code, text, self.response) = (code, status["valueCoding"]["display"].string, response)
    }
}

/// The resources of an order or a cancellation, which refer to each other.
private struct OrderEntries {
    let prescription: Prescription
    let prescriber: EPSAgent
    let patientURL = UUID.newURN()
    let roleURL = UUID.newURN()

    var people: [(String, FHIRJSON)] {
        let (details, organisationURL) = (prescription.patient, UUID.newURN())
        let name: FHIRJSON = [
            "use": "usual", "family": FHIRJSON(details.family),
            "given": E.list(details.given.map { FHIRJSON($0) }),
        ]
        let patient: FHIRJSON = [
            "resourceType": "Patient",
            "identifier": [E.identifier("nhs-number", details.nhsNumber)],
            "name": [name], "gender": FHIRJSON(details.gender),
            "birthDate": FHIRJSON(details.birthDate),
        ]
        return [
            (patientURL, patient), (roleURL, prescriber.role(at: organisationURL)),
            (organisationURL, prescriber.organisation),
        ]
    }

    func request(for item: Prescription.Item) -> FHIRJSON {
        let isRepeat = prescription.repeats > 0
        let start = prescription.startDate ?? String(Date().formatted(.iso8601).prefix(10))
        let quantity: FHIRJSON = [
            "value": FHIRJSON(item.quantity), "unit": FHIRJSON(item.unit.name),
            "system": FHIRJSON(E.snomed), "code": FHIRJSON(item.unit.code),
        ]
        let duration: FHIRJSON = [
            "value": FHIRJSON(prescription.supplyDays), "unit": "day",
            "system": "http://unitsofmeasure.org", "code": "d",
        ]
        let supply: FHIRJSON = [
            "validityPeriod": ["start": FHIRJSON(start)],
            "numberOfRepeatsAllowed": FHIRJSON(prescription.repeats), "quantity": quantity,
            "expectedSupplyDuration": duration,
            "performer": prescription.nominatedPharmacy.map(E.organisation) ?? .null,
        ]
        let courses = "medicationrequest-course-of-therapy"
        let course =
            isRepeat
            ? E.concept(E.codeSystem(courses), "continuous-repeat-dispensing")
            : E.concept("http://terminology.hl7.org/CodeSystem/\(courses)", "acute")
        return [
            "resourceType": "MedicationRequest",
            "identifier": [E.identifier("prescription-order-item-number", item.id)],
            "status": "active", "intent": isRepeat ? "original-order" : "order",
            "priority": prescription.isUrgent ? "urgent" : .null,
            "medicationCodeableConcept": E.concept(
                E.snomed, item.medicine.code, item.medicine.name),
            "subject": E.reference(patientURL), "requester": E.reference(roleURL),
            "groupIdentifier": E.group(prescription.id), "courseOfTherapyType": course,
            "dosageInstruction": [["text": FHIRJSON(item.dosage)]], "dispenseRequest": supply,
        ]
    }
}
