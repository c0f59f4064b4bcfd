import Foundation
import NIOHTTP1

extension FHIRClient {
    /// The Electronic Prescription Service at the same endpoints.
    public var eps: EPSClient { EPSClient(client: self) }
}

/// Calls of the Electronic Prescription Service and its tracker. The server alone decides what the life cycle allows, and
/// ``FHIRError/serviceCode`` has its error codes.
public struct EPSClient: Sendable {
    private static let tracker = "clinical-prescription-tracker/RequestGroup"

    let client: FHIRClient

    /// Sends a message, which takes effect exactly once. After `outcomeUnknown`, send the same value again.
    public func send<Reply>(_ message: EPSMessage<Reply>) async throws(FHIRError) -> Reply {
        let request = try Request.facade(
            .POST, message.destination.rawValue, requestID: message.requestID, body: message.body
        ).confirmingPatient(because: message.patientConfirmation)
        let response: Response
        do {
            response = try await client.send(request)
        } catch {
            // A cancellation that is not done is 400 with a message, rather than an OperationOutcome.
            guard error.code == .refused, let outcome = EPSCancellation(error.response) else {
                throw error
            }
            if let reply = outcome as? Reply { return reply }
            var refusal = error
            refusal.message += ": \(outcome.code): \(outcome.text ?? "not cancelled")"
            throw refusal
        }
        return try message.reply(message.body, response)
    }

    /// Reads one issue of a prescription from the tracker, with its items and history.
    ///
    /// - Parameter issue: from 1, for repeat dispensing.
    /// - Throws: `notFound`.
    public func track(_ prescriptionID: String, issue: Int? = nil) async throws(FHIRError)
        -> TrackedPrescription
    {
        guard !prescriptionID.allSatisfy({ $0 == "." }) else {
            throw .invalid("a prescription ID is needed")
        }
        let target = "\(Self.tracker)/\(URLText.escaped(prescriptionID))"
        let found = try await tracked(target, issue.map { [("issueNumber", String($0))] } ?? [])
        guard let first = found.prescriptions.first else { throw .missing("RequestGroup") }
        return first
    }

    /// Lists each issue of all a patient's prescriptions, without items or history.
    public func prescriptions(nhsNumber: String) async throws(FHIRError) -> TrackerResults {
        try await tracked(Self.tracker, [("nhsNumber", nhsNumber)])
    }

    /// Lists each issue of one prescription, without items or history.
    public func issues(of prescriptionID: String) async throws(FHIRError) -> TrackerResults {
        try await tracked(Self.tracker, [("prescriptionId", prescriptionID)])
    }

    private func tracked(_ path: String, _ query: [(String, String)]) async throws(FHIRError)
        -> TrackerResults
    {
        var cursor = PageCursor(path: path, query: URLText.query(query), isFacade: true)
        var results = TrackerResults(prescriptions: [], warnings: [])
        while let bundle = try await cursor.next(client) {
            for group in bundle.resources(ofType: "RequestGroup") {
                results.prescriptions.append(try TrackedPrescription(group, in: bundle))
            }
            results.warnings += FHIRIssue.all(inEntriesOf: bundle)
        }
        return results
    }
}

/// A request to EPS, and the type of its reply. The static methods build one, with a new request ID.
///
/// To repeat a request after a restart, store its ``body`` and ``requestID``, and pass them to ``init(_:requestID:)``.
public struct EPSMessage<Reply: Sendable>: Sendable {
    enum Destination: String {
        case prescribing = "fhir-prescribing/FHIR/R4/$process-message"
        case dispensing = "fhir-dispensing/FHIR/R4/$process-message"
        case release = "fhir-dispensing/FHIR/R4/Task/$release"
        case free = "fhir-prescribing/FHIR/R4/Task/$free"
        case task = "fhir-dispensing/FHIR/R4/Task"
        case claim = "fhir-dispensing/FHIR/R4/Claim"
    }

    /// The FHIR resource. You can add elements that the builders do not set, before you first send it.
    public var body: FHIRJSON
    /// The `X-Request-ID`, by which the server recognises a repetition.
    public var requestID = UUID()
    /// For an order whose patient is right although PDS has other details: the reason, in up to 200 bytes. Set it before
    /// you sign, and only for a prescriber who has checked. It is audited, and listed as an exception.
    public var patientConfirmation: String?
    let destination: Destination
    let reply: @Sendable (_ sent: FHIRJSON, _ response: Response) throws(FHIRError) -> Reply
}

extension EPSMessage where Reply == FHIRJSON {
    /// A ready-made message, whose reply is the response as it is. Its content decides where it is sent.
    ///
    /// - Throws: `invalidArgument` if it is none of EPS's messages.
    public init(_ resource: some Encodable, requestID: UUID = UUID()) throws(FHIRError) {
        let body = try FHIRJSON(encoding: resource)
        let event = body.resources(ofType: "MessageHeader").first?["eventCoding"]["code"].string
        let destination: Destination
        switch (body["resourceType"].string, event) {
        case ("Bundle", "prescription-order"), ("Bundle", "prescription-order-update"):
            destination = .prescribing
        case ("Bundle", "dispense-notification"): destination = .dispensing
        case ("Parameters", _):
            let namesHolder = body["parameter"].elements.contains { $0["name"] == "pharmacy" }
            destination = namesHolder ? .free : .release
        case ("Task", _): destination = .task
        case ("Claim", _): destination = .claim
        default:
            throw .invalid(
                "an EPS message is a Parameters, a Task, a Claim, or a Bundle with the event "
                    + "prescription-order, prescription-order-update or dispense-notification")
        }
        self.init(body: body, requestID: requestID, destination: destination) { $1.body }
    }
}

extension EPSMessage where Reply == EPSReceipt {
    init(_ body: FHIRJSON, to destination: Destination) {
        self.init(body: body, destination: destination) { sent, response throws(FHIRError) in
            guard let id = sent.messageID else { throw .missing("message that has an identifier") }
            return EPSReceipt(
                messageID: id, response: response.body, headerWarnings: response.warnings)
        }
    }
}

/// EPS has accepted a message.
public struct EPSReceipt: Sendable {
    /// The identifier of the message that was sent, which an amendment or a withdrawal quotes.
    public var messageID: String
    /// The server's OperationOutcome.
    public var response: FHIRJSON
    var headerWarnings: [String] = []

    /// Show these to the user. One may say that the prescriber has asked to cancel an item that was supplied, or that
    /// no pharmacy will get an order because its signature fails.
    public var warnings: [String] {
        (FHIRIssue.warnings(in: response) + headerWarnings).withoutRepeats
    }
}
