/// One issue of a prescription, which a pharmacy has downloaded and now holds. Its later messages are built from this.
public struct ReleasedPrescription: Sendable {
    /// One medicine.
    public struct Item: Sendable {
        /// The item's ID.
        public let id: String
        /// The MedicationRequest, with the dosage and all other details.
        public let request: FHIRJSON

        /// The medicine's name.
        public var medicine: String? {
            let concept = request["medicationCodeableConcept"]
            return concept["coding"][0]["display"].string ?? concept["text"].string
        }
        /// The prescribed quantity.
        public var quantity: FHIRDecimal? {
            request["dispenseRequest"]["quantity"]["value"].decimal
        }
        /// False if it is cancelled, has no repeats left in this issue, or an earlier notification has finished it.
        public var isToBeSupplied: Bool { request["status"] == "active" }
        /// The prescriber has cancelled it: do not supply it.
        public var isCancelled: Bool { request["status"] == "cancelled" }
        /// The prescriber has asked to cancel it since this pharmacy first downloaded it.
        public var hasPendingCancellation: Bool { request.isMarkedForCancellation }
    }

    /// The short-form ID.
    public let id: String
    /// From 1. Only repeat dispensing has later issues.
    public let issue: Int
    /// The patient's NHS number.
    public let nhsNumber: String
    /// The medicines.
    public let items: [Item]
    /// The order as it was released. Store it, and pass it to ``init(_:)`` to continue later.
    public let message: FHIRJSON
    private let repeats: Int

    /// Reads a released order.
    ///
    /// - Throws: `invalidResponse` if it lacks an ID or the NHS number.
    public init(_ message: FHIRJSON) throws(FHIRError) {
        let requests = message.resources(ofType: "MedicationRequest")
        let identifiers = message.resources(ofType: "Patient").first?["identifier"].elements ?? []
        let number = identifiers.first { $0["system"].string?.hasSuffix("/nhs-number") == true }
        guard let first = requests.first, let id = first["groupIdentifier"]["value"].string,
            let nhsNumber = number?["value"].string
        else { throw .missing("prescription ID and NHS number") }
        items = try requests.map { request throws(FHIRError) in
            guard let id = request["identifier"][0]["value"].string else {
                throw .missing("item ID")
            }
            return Item(id: id, request: request)
        }
        let information = first["basedOn"][0].nhsExtension("EPS-RepeatInformation")
        issue = min(information.extension("numberOfRepeatsIssued").count ?? 0, .max - 1) + 1
        repeats =
            information.extension("numberOfRepeatsAllowed").count
            ?? first["dispenseRequest"]["numberOfRepeatsAllowed"].int ?? 0
        (self.id, self.nhsNumber, self.message) = (id, nhsNumber, message)
    }

    /// The `extension` that names this issue in a pharmacy's messages, where the first issue is 0.
    var repeatInformation: FHIRJSON {
        guard repeats > 0 || issue > 1 else { return .null }
        let parts: FHIRJSON = [
            ["url": "numberOfRepeatsAllowed", "valueInteger": FHIRJSON(repeats)],
            ["url": "numberOfRepeatsIssued", "valueInteger": FHIRJSON(issue - 1)],
        ]
        return [
            [
                "url": FHIRJSON(EPSElements.extensionURL("EPS-RepeatInformation")),
                "extension": parts,
            ]
        ]
    }
}

/// The reply to a release.
public struct EPSRelease: Sendable {
    /// The prescriptions that the pharmacy now holds.
    public var prescriptions: [ReleasedPrescription]
    /// Why other nominated prescriptions could not be released.
    public var failures: [FHIRIssue]
    /// The server's Parameters.
    public var response: FHIRJSON

    init(_ response: FHIRJSON) throws(FHIRError) {
        let passed = response["parameter"].elements.first { $0["name"] == "passedPrescriptions" }
        guard let passed else { throw .missing("passedPrescriptions") }
        prescriptions = try passed["resource"].resources(ofType: "Bundle").map(
            ReleasedPrescription.init)
        let failed = response["parameter"].elements.first { $0["name"] == "failedPrescriptions" }
        failures = FHIRIssue.all(inEntriesOf: failed?["resource"] ?? .null)
        self.response = response
    }
}
