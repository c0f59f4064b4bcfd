import Foundation
import NIOHTTP1

extension FHIRClient {
    /// The National Record Locator at the same endpoints.
    ///
    /// - Parameter organisation: the ODS code for which the caller acts.
    public func nrl(organisation: String) -> NRLClient {
        NRLClient(client: self, organisation: organisation)
    }
}

/// The locator has stored a pointer.
public struct NRLReceipt: Sendable {
    /// The pointer's id.
    public var id: String
    /// The server's warnings.
    public var warnings: [String]
}

/// The results of a search of the locator.
public struct NRLResults<Pointer> {
    /// The most recently written first.
    public var pointers: [Pointer]
    /// The server's warnings.
    public var warnings: [String]
}

extension NRLResults: Sendable where Pointer: Sendable {}

/// Calls of the National Record Locator. A pointer is a DocumentReference. Writes need a producer's rights.
public struct NRLClient: Sendable {
    /// The API that a read uses. Each needs its own right.
    public enum Role: String, Sendable {
        /// Finds the pointers of all organisations.
        case consumer
        /// Finds only the organisation's own.
        case producer
    }

    let client: FHIRClient
    let organisation: String

    /// Reads one pointer.
    ///
    /// - Throws: `notFound`, also if it was superseded or deleted.
    public func read<Pointer: Decodable>(
        id: String, role: Role = .consumer, as: Pointer.Type = FHIRJSON.self
    )
        async throws(FHIRError) -> FHIRVersioned<Pointer>
    {
        try FHIRVersioned(await client.send(request(.GET, role, "/" + URLText.id(id))))
    }

    /// A patient's pointers. An empty list of codes allows any.
    ///
    /// - Parameters:
    ///   - types: SNOMED CT codes, as are `categories`.
    ///   - custodians: ODS codes, for a consumer.
    public func search<Pointer: Decodable>(
        nhsNumber: String, types: [String] = [], categories: [String] = [],
        custodians: [String] = [],
        role: Role = .consumer, as: Pointer.Type = FHIRJSON.self
    ) async throws(FHIRError) -> NRLResults<Pointer> {
        func tokens(_ system: String, _ codes: [String]) -> FHIRJSON {
            codes.isEmpty ? .null : FHIRJSON(codes.map { "\(system)|\($0)" }.joined(separator: ","))
        }
        let body: FHIRJSON = [
            "subject:identifier": tokens("https://fhir.nhs.uk/Id/nhs-number", [nhsNumber]),
            "type": tokens(EPSElements.snomed, types),
            "category": tokens(EPSElements.snomed, categories),
            "custodian:identifier": tokens(
                "https://fhir.nhs.uk/Id/ods-organization-code", custodians),
        ]
        // A POST keeps the NHS number out of the logs of proxies.
        var search = try request(.POST, role, "/_search", body: body)
        (search.repetition, search.contentType) = (.read, "application/json")
        let response = try await client.send(search)
        let bundle = response.body
        guard bundle["resourceType"] == "Bundle" else { throw .missing("Bundle") }
        return NRLResults(
            pointers: try FHIRJSON(bundle.resources(ofType: "DocumentReference")).decode(),
            warnings: response.warnings)
    }

    /// Stores an ``NRLPointer``, or a ready-made DocumentReference, exactly once.
    ///
    /// - Parameters:
    ///   - ids: the pointers that it replaces, which are deleted with it.
    ///   - requestID: after `outcomeUnknown`, repeat the call with the same one.
    /// - Throws: `notFound` if one of `ids` is already superseded.
    public func create(
        _ pointer: some Encodable, superseding ids: [String] = [], requestID: UUID = UUID()
    )
        async throws(FHIRError) -> NRLReceipt
    {
        var body = try FHIRJSON(encoding: pointer)
        let relations = ids.map { id -> FHIRJSON in
            ["code": "replaces", "target": ["identifier": ["value": FHIRJSON(id)]]]
        }
        // A pointer that was read still names those that it superseded.
        let kept = body["relatesTo"].elements.filter { ids.isEmpty || $0["code"] != "replaces" }
        body["relatesTo"] = EPSElements.list(kept + relations)
        var create = try request(.POST, .producer, "", body: body, id: requestID)
        // A refusal settles nothing: a repetition also gets 404 if the new pointer has been deleted since.
        create.repetition = .guarded
        let response = try await client.send(create)
        guard let id = response.headers.first(name: "Location")?.split(separator: "/").last else {
            throw .missing("Location")
        }
        return NRLReceipt(id: String(id), warnings: response.warnings)
    }

    /// Replaces a pointer that was read. The API has no version check.
    ///
    /// - Throws: `outcomeUnknown` if the response is lost, because a repetition could undo another's update.
    @discardableResult
    public func update(_ pointer: some Encodable) async throws(FHIRError) -> NRLReceipt {
        let body = try FHIRJSON(encoding: pointer)
        let id = try URLText.id(body["id"].string)
        var update = try request(.PUT, .producer, "/" + id, body: body)
        update.repetition = .never
        let response = try await client.send(update)
        return NRLReceipt(id: id, warnings: response.warnings)
    }

    /// Deletes a pointer. It is no error if there is none.
    public func delete(id: String) async throws(FHIRError) {
        _ = try await client.send(request(.DELETE, .producer, "/" + URLText.id(id)))
    }

    private func request(
        _ method: HTTPMethod, _ role: Role, _ suffix: String, body: FHIRJSON? = nil,
        id: UUID = UUID()
    )
        throws(FHIRError) -> Request
    {
        var request = Request.facade(
            method, "record-locator/\(role.rawValue)/FHIR/R4/DocumentReference\(suffix)",
            requestID: id, body: body)
        request.headers.add(
            name: "NHSD-End-User-Organisation-ODS",
            value: try URLText.id(organisation, "an ODS code"))
        return request
    }
}
