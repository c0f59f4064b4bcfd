/// A code of `EPS-task-business-status`.
public struct PrescriptionStatus: RawRepresentable, Sendable, Hashable, CustomStringConvertible {
    /// The code, such as `0001`.
    public let rawValue: String

    /// Any code, including those that have no name here.
    public init(rawValue: String) { self.rawValue = rawValue }

    /// A pharmacy can download it.
    public static let toBeDispensed = Self(rawValue: "0001")
    /// A pharmacy holds it.
    public static let withDispenser = Self(rawValue: "0002")
    /// A pharmacy has begun to dispense it.
    public static let active = Self(rawValue: "0003")
    /// It was not dispensed in time.
    public static let expired = Self(rawValue: "0004")
    /// All its items are cancelled.
    public static let cancelled = Self(rawValue: "0005")
    /// Dispensing is complete.
    public static let dispensed = Self(rawValue: "0006")
    /// The pharmacy supplied nothing.
    public static let notDispensed = Self(rawValue: "0007")
    /// The pharmacy has claimed payment.
    public static let claimed = Self(rawValue: "0008")
    /// It is closed without a claim.
    public static let noClaim = Self(rawValue: "0009")

    private static let names: [Self: String] = [
        toBeDispensed: "to be dispensed", withDispenser: "with dispenser",
        active: "with dispenser, active", expired: "expired", cancelled: "cancelled",
        dispensed: "dispensed", notDispensed: "not dispensed", claimed: "claimed",
        noClaim: "no claim",
    ]

    /// The status in words, or else its code.
    public var description: String { Self.names[self] ?? rawValue }

    var `extension`: FHIRJSON {
        let system = EPSElements.codeSystem("EPS-task-business-status")
        return [
            "url": FHIRJSON(EPSElements.extensionURL("EPS-TaskBusinessStatus")),
            "valueCoding": EPSElements.coding(system, rawValue),
        ]
    }
}

/// The results of a search of the tracker.
public struct TrackerResults: Sendable {
    /// One for each issue.
    public var prescriptions: [TrackedPrescription]
    /// Why some prescriptions are missing, if any are.
    public var warnings: [FHIRIssue]
}

/// One issue of a prescription, as the tracker shows it.
public struct TrackedPrescription: Sendable {
    /// A step of the life cycle.
    public struct Event: Sendable, Hashable {
        /// What happened.
        public var title: String?
        /// The status afterwards.
        public var status: PrescriptionStatus?
        /// The ODS code of the organisation that acted.
        public var organisation: String?
        /// When, as a FHIR `dateTime`.
        public var time: String?
    }

    /// The short-form ID.
    public var id: String
    /// From 1.
    public var issue: Int
    /// The status now.
    public var status: PrescriptionStatus
    /// Whether it, or one of its items, is marked for cancellation.
    public var hasPendingCancellation: Bool
    /// The steps so far. It is empty in a list.
    public var history: [Event]
    /// The tracker's whole Bundle, with the patient and, unless it is a list, the items and what was dispensed.
    public var response: FHIRJSON

    /// Why parts of the response are missing, if any are.
    public var warnings: [FHIRIssue] { FHIRIssue.all(inEntriesOf: response) }

    init(_ group: FHIRJSON, in bundle: FHIRJSON) throws(FHIRError) {
        let current = group.nhsExtension("EPS-PrescriptionStatusHistory").extension("status")
        guard let id = group["identifier"][0]["value"].string,
            let code = current["valueCoding"]["code"].string
        else { throw .missing("prescription ID and status") }
        (self.id, status, response) = (id, PrescriptionStatus(rawValue: code), bundle)
        issue =
            group.nhsExtension("EPS-RepeatInformation").extension("numberOfRepeatsIssued").count
            ?? 1
        hasPendingCancellation = ([group] + bundle.resources(ofType: "MedicationRequest"))
            .contains(where: \.isMarkedForCancellation)
        let steps = group["action"].elements.first {
            $0["title"] == "Prescription status transitions"
        }
        history = (steps?["action"].elements ?? []).map { step in
            let actor = step["participant"][0]["extension"][0]["valueReference"]["identifier"]
            return Event(
                title: step["title"].string,
                status: step["code"][0]["coding"][0]["code"].string.map(PrescriptionStatus.init),
                organisation: actor["value"].string, time: step["timingDateTime"].string)
        }
    }
}
