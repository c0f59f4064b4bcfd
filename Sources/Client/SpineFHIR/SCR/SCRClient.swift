import Foundation
import NIOHTTP1

extension FHIRClient {
    /// The Summary Care Record at the same endpoints.
    public var scr: SCRClient { SCRClient(client: self) }
}

/// A patient's choice about their summary.
public enum SCRPermission: String, Sendable, Codable {
    /// It may be stored, and viewed after asking the patient.
    case ask = "Ask"
    /// The patient has opted out.
    case no = "No"
}

/// What a practice needs to know before an upload.
public struct SCRStatus: Sendable {
    /// The latest summary's UUID.
    public var id: String
    /// The patient's choice.
    public var permission: SCRPermission
    /// See ``SCRSummary/warnings``.
    public var warnings: [String]
}

/// A patient's latest summary.
public struct SCRSummary: Sendable {
    /// Its UUID, which the next upload must replace.
    public var id: String
    /// The Composition and its entries. A merged patient's has the sections of all their summaries.
    public var bundle: FHIRJSON
    /// Show these to the user. One may say that this can be another person's summary.
    public var warnings: [String]

    /// The Composition's sections, each with a `title` and XHTML in `text.div`.
    public var sections: [FHIRJSON] {
        bundle.resources(ofType: "Composition").flatMap { $0["section"].elements }
    }
}

/// Calls of the Summary Care Record. Each write takes effect exactly once, and returns the server's warnings. After
/// `outcomeUnknown`, repeat it with the same value and request ID.
public struct SCRClient: Sendable {
    private static let root = "summary-care-record/FHIR/R4/"
    private static let numbers = "https://fhir.nhs.uk/Id/nhs-number|"
    /// How often a read starts again because an upload came between its two requests.
    private static let readsMax = 5

    let client: FHIRClient

    /// The latest summary's UUID and the permission; nil if the patient has no summary.
    ///
    /// - Throws: `forbidden` if a patient without a summary has opted out. `refused` if none is found but the server
    ///   warns, as for an invalidated number.
    public func status(nhsNumber: String) async throws(FHIRError) -> SCRStatus? {
        let response = try await get("DocumentReference", [("patient", Self.numbers + nhsNumber)])
        guard let latest = response.body.resources(ofType: "DocumentReference").first else {
            if response.warnings.isEmpty { return nil }
            throw FHIRError(
                .refused, "no summary was returned: " + response.warnings.joined(separator: "; "))
        }
        let label = latest["securityLabel"][0]["coding"][0]["code"].string
        guard let id = latest["masterIdentifier"]["value"].string,
            let permission = SCRPermission(rawValue: label ?? "")
        else { throw .missing("UUID and permission") }
        return SCRStatus(id: id, permission: permission, warnings: response.warnings)
    }

    /// Reads the latest summary; nil only if the patient has none. Asking the patient first is the caller's duty.
    ///
    /// - Throws: `forbidden` if the patient has opted out.
    public func read(nhsNumber: String) async throws(FHIRError) -> SCRSummary? {
        for _ in 0..<Self.readsMax {
            guard let id = try await status(nhsNumber: nhsNumber)?.id else { return nil }
            let subject = ("composition.subject:Patient.identifier", Self.numbers + nhsNumber)
            let response = try await get("Bundle", [("composition.identifier", id), subject])
            if !response.body["entry"].elements.isEmpty {
                return SCRSummary(id: id, bundle: response.body, warnings: response.warnings)
            }
        }
        throw FHIRError(
            .unavailable, "the summary was replaced during each of \(Self.readsMax) reads")
    }

    /// Uploads an ``SCRUpload``, or a ready-made document Bundle.
    ///
    /// - Throws: `conflict` unless it replaces the latest summary. `forbidden` if the patient has opted out.
    @discardableResult
    public func upload(_ summary: some Encodable, requestID: UUID = UUID()) async throws(FHIRError)
        -> [String]
    {
        try await upload(summary, patientConfirmation: nil, requestID: requestID)
    }

    /// The same for a patient who is right although PDS has other details.
    ///
    /// - Parameter patientConfirmation: the reason, in up to 200 bytes, from a clinician who has checked. It is audited.
    @discardableResult
    public func upload(
        _ summary: some Encodable, patientConfirmation: String?, requestID: UUID = UUID()
    )
        async throws(FHIRError) -> [String]
    {
        do throws(FHIRError) {
            let request = try Request.facade(
                .POST, Self.root + "Bundle", requestID: requestID, body: FHIRJSON(encoding: summary)
            )
            return try await client.send(request.confirmingPatient(because: patientConfirmation))
                .warnings
        } catch var failure {
            if failure.code == .refused, failure.serviceCode == "RESOURCE_VERSION_MISMATCH" {
                failure.code = .conflict
            }
            throw failure
        }
    }

    /// Records the patient's choice. A warning says that an opt-out must be sent again to reach merged records.
    public func setPermission(
        _ permission: SCRPermission, nhsNumber: String, requestID: UUID = UUID()
    )
        async throws(FHIRError) -> [String]
    {
        let code = EPSElements.coding(
            EPSElements.codeSystem("SCR-ACSPermission"), permission.rawValue)
        let parts: FHIRJSON = [
            ["name": "nhsNumber", "valueString": FHIRJSON(nhsNumber)],
            ["name": "permissionCode", "valueCoding": code],
        ]
        let body: FHIRJSON = [
            "resourceType": "Parameters", "parameter": [["name": "setPermissions", "part": parts]],
        ]
        return try await post("$setPermission", body, requestID)
    }

    /// Stores an ``SCRAlert``, or a ready-made AuditEvent, for the privacy officer.
    @discardableResult
    public func raise(_ alert: some Encodable, requestID: UUID = UUID()) async throws(FHIRError)
        -> [String]
    {
        try await post("AuditEvent", FHIRJSON(encoding: alert), requestID)
    }

    private func get(_ path: String, _ query: [(String, String)]) async throws(FHIRError)
        -> Response
    {
        let response = try await client.send(
            .facade(.GET, "\(Self.root)\(path)?\(URLText.query(query))"))
        guard response.body["resourceType"] == "Bundle" else { throw .missing("Bundle") }
        return response
    }

    private func post(_ path: String, _ body: FHIRJSON, _ requestID: UUID) async throws(FHIRError)
        -> [String]
    {
        try await client.send(.facade(.POST, Self.root + path, requestID: requestID, body: body))
            .warnings
    }
}
