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

    /// Show these before anything is supplied. One may say that the prescription has expired.
    public var warnings: [String] { message.taggedWarnings }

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

/// A prescription that was not released, for example because its signature fails. Do not supply it.
public struct FailedPrescription: Sendable {
    /// The causes.
    public var issues: [FHIRIssue]
    /// The order; ``FHIRJSON/null`` if the server cannot read it.
    public var message = FHIRJSON.null

    /// The short-form ID. Without a message, the issues' text names it.
    public var id: String? {
        message.resources(ofType: "MedicationRequest").first?["groupIdentifier"]["value"].string
    }

    /// Each order follows its OperationOutcome.
    static func all(in bundle: FHIRJSON) -> [FailedPrescription] {
        var failed: [FailedPrescription] = []
        for resource in bundle["entry"].elements.map({ $0["resource"] }) {
            if resource["resourceType"] == "OperationOutcome" {
                failed.append(FailedPrescription(issues: FHIRIssue.all(in: resource)))
            } else if failed.last?.message.isNull == true {
                failed[failed.count - 1].message = resource
            } else {
                failed.append(FailedPrescription(issues: [], message: resource))
            }
        }
        return failed
    }
}

/// The reply to a release.
public struct EPSRelease: Sendable {
    /// The prescriptions that the pharmacy now holds.
    public var prescriptions: [ReleasedPrescription]
    /// The prescriptions that could not be released. A release by ID can end here too, without an error.
    public var failed: [FailedPrescription]
    /// The issues of all of ``failed``.
    public var failures: [FHIRIssue]
    /// The warnings of the reply as a whole. Each prescription has its own.
    public var warnings: [String]
    /// The server's Parameters.
    public var response: FHIRJSON

    init(_ received: Response) throws(FHIRError) {
        let response = received.body
        let passed = response["parameter"].elements.first { $0["name"] == "passedPrescriptions" }
        guard let passed else { throw .missing("passedPrescriptions") }
        prescriptions = try passed["resource"].resources(ofType: "Bundle").map(
            ReleasedPrescription.init)
        let failed = response["parameter"].elements.first { $0["name"] == "failedPrescriptions" }
        self.failed = FailedPrescription.all(in: failed?["resource"] ?? .null)
        failures = self.failed.flatMap(\.issues)
        warnings = received.warnings
        self.response = response
    }
}
