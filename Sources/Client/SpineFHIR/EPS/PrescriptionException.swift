/// A prescription that needs a person's attention, because it may not reach the patient or should no longer be supplied.
public struct PrescriptionException: Sendable, Hashable {
    /// What is wrong. A later server may send kinds that have no name here, so show those too.
    public struct Kind: RawRepresentable, Sendable, Hashable, CustomStringConvertible {
        /// The code, such as `stranded`.
        public let rawValue: String

        /// Any code.
        public init(rawValue: String) { self.rawValue = rawValue }

        /// No pharmacy holds it, and no open pharmacy's download will get it.
        public static let stranded = Self(rawValue: "stranded")
        /// It was ordered without a pharmacy, so the patient must take its ID to one.
        public static let notNominated = Self(rawValue: "not-nominated")
        /// It has waited too long for a pharmacy or the patient, or has expired without a supply.
        public static let uncollected = Self(rawValue: "uncollected")
        /// A pharmacy holds an item that is marked for cancellation.
        public static let cancelledWhileHeld = Self(rawValue: "cancelled-while-held")
        /// A pharmacy holds it, and the patient has died or their number is invalidated.
        public static let suspendedWhileHeld = Self(rawValue: "suspended-while-held")
        /// The pharmacy that holds it has closed.
        public static let heldByClosedPharmacy = Self(rawValue: "held-by-closed-pharmacy")
        /// A pharmacy has reported a supply of an issue that was taken from it.
        public static let possibleDoubleSupply = Self(rawValue: "possible-double-supply")
        /// A pharmacy has reported a supply that breaks a rule, such as a legal limit.
        public static let irregularSupply = Self(rawValue: "irregular-supply")
        /// The prescriber has confirmed a patient whose details do not match PDS.
        public static let patientConfirmed = Self(rawValue: "patient-confirmed")

        /// The code.
        public var description: String { rawValue }
    }

    /// The short-form ID.
    public var prescriptionID: String
    /// From 1.
    public var issue: Int?
    /// What is wrong.
    public var kind: Kind
    /// A code for the reason, such as `nomination-removed`.
    public var cause: String?
    /// For people.
    public var message: String?
    /// When it began, as a FHIR `instant`.
    public var since: String?
    /// The patient's NHS number.
    public var nhsNumber: String?
    /// The practice's ODS code.
    public var prescriber: String?
    /// The pharmacy's ODS code, if one is concerned and the caller may see it.
    public var pharmacy: String?
    /// Whether the order is urgent.
    public var isUrgent: Bool
    /// Whether the organisation has acknowledged it.
    public var isAcknowledged: Bool

    init(_ entry: FHIRJSON) throws(FHIRError) {
        guard let id = entry["prescriptionId"].string, let code = entry["kind"].string else {
            throw .missing("prescription ID and kind")
        }
        (prescriptionID, issue, kind) = (id, entry["issue"].int, Kind(rawValue: code))
        (cause, message) = (entry["cause"].string, entry["message"].string)
        (since, nhsNumber) = (entry["since"].string, entry["nhsNumber"].string)
        (prescriber, pharmacy) = (entry["prescriber"].string, entry["pharmacy"].string)
        (isUrgent, isAcknowledged) = (entry["urgent"] == true, entry["acknowledged"] == true)
    }
}

/// Chooses a list of exceptions.
public struct ExceptionQuery: Sendable, Hashable {
    /// The ODS code of a practice or pharmacy. An administrator can give nil for all.
    public var organisation: String?
    /// Empty for all kinds.
    public var kinds: [PrescriptionException.Kind]
    /// Whether to list acknowledged exceptions too.
    public var includesAcknowledged: Bool
    /// The most exceptions in one response; nil for the server's default.
    public var pageSize: Int?

    /// By default, all of the organisation's exceptions that it has not acknowledged.
    public init(
        organisation: String?, kinds: [PrescriptionException.Kind] = [],
        includesAcknowledged: Bool = false, pageSize: Int? = nil
    ) {
        (self.organisation, self.kinds) = (organisation, kinds)
        (self.includesAcknowledged, self.pageSize) = (includesAcknowledged, pageSize)
    }

    func encoded(page: String?) -> String {
        let items: [(String, String?)] = [
            ("organisation", organisation),
            ("kind", kinds.isEmpty ? nil : kinds.map(\.rawValue).joined(separator: ",")),
            ("acknowledged", includesAcknowledged ? "true" : nil),
            ("_count", pageSize.map(String.init)), ("page", page),
        ]
        return URLText.query(items.compactMap { name, value in value.map { (name, $0) } })
    }
}

/// A list of exceptions, or one page of it.
public struct ExceptionList: Sendable, Hashable {
    /// In the server's order.
    public var exceptions: [PrescriptionException]
    /// False while the server has not caught up. Exceptions may then be missing, so an empty list proves nothing.
    public var isComplete: Bool
    /// Show these to the user. An incomplete list has at least one.
    public var warnings: [String]
    /// The token of the next page; nil after the last. An empty page may have one.
    public var nextPage: String?

    init(_ response: Response) throws(FHIRError) {
        let body = response.body
        guard let isComplete = body["complete"].bool else { throw .missing("list of exceptions") }
        exceptions = try body["exceptions"].elements.map(PrescriptionException.init)
        (self.isComplete, nextPage) = (isComplete, body["next"].string)
        let warning = body["warning"].string ?? (isComplete ? nil : "The list is incomplete")
        warnings = ([warning].compactMap(\.self) + response.warnings).withoutRepeats
    }
}

/// The CloudEvent that a subscriber's endpoint gets when a prescription becomes an exception.
public struct PrescriptionExceptionEvent: Sendable, Hashable {
    static let type = "eps-exception-1"

    /// The same in a repeated delivery.
    public var id: String
    /// When the server found the exception, as a FHIR `instant`.
    public var time: String?
    /// The short-form ID.
    public var prescriptionID: String
    /// From 1.
    public var issue: Int?
    /// What is wrong.
    public var kind: PrescriptionException.Kind?
    /// A code for the reason.
    public var cause: String?
    /// The ODS code whose list has the details, for as long as the exception lasts.
    public var organisation: String?

    /// - Parameter body: of the POST to the endpoint.
    /// - Throws: `invalidArgument` if it is not such an event.
    public init(parsing body: some Collection<UInt8>) throws(FHIRError) {
        let event = try FHIRJSON(parsing: body)
        guard event["type"].string == Self.type, let id = event["id"].string,
            let subject = event["subject"].string
        else {
            throw .invalid("not a CloudEvent of the type \(Self.type), with an id and a subject")
        }
        (self.id, time, prescriptionID) = (id, event["time"].string, subject)
        let data = event["data"]
        (issue, kind) = (
            data["issue"].int, data["kind"].string.map(PrescriptionException.Kind.init)
        )
        (cause, organisation) = (data["cause"].string, data["organisation"].string)
    }
}
