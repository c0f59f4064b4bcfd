import NIOHTTP1

/// A resource that was read, with the version to name when you change it.
public struct FHIRVersioned<Resource> {
    /// The content.
    public var resource: Resource
    /// Its `meta.versionId`, as in the ETag. Versions rise, but not by one.
    public var version: String
    /// The server's warnings.
    public var warnings: [String]
}

extension FHIRVersioned: Sendable where Resource: Sendable {}

extension FHIRVersioned where Resource: Decodable {
    init(_ response: Response) throws(FHIRError) {
        let tagged = response.entityTag.map(URLText.version(inEntityTag:))
        guard let version = tagged ?? response.body["meta"]["versionId"].string else {
            throw .missing("version")
        }
        self.init(
            resource: try response.body.decode(), version: version, warnings: response.warnings)
    }
}

/// The result of a write.
public struct FHIRWritten: Sendable {
    /// The resource as it was stored. ``FHIRJSON/decode(as:)`` converts it.
    public var resource: FHIRJSON
    /// Its id.
    public var id: String
    /// Its version.
    public var version: String
    /// false for an update, and for a conditional create that found a match.
    public var wasCreated: Bool
    /// A response was lost, and the repeated request found this result already stored. It is this call's write, unless
    /// another writer made the same change at the same time. That matters for a counter, for example.
    public var isInferred: Bool
    /// The server's warnings, such as for answers that do not fit their Questionnaire.
    public var warnings: [String]

    init(_ response: Response, isInferred: Bool) throws(FHIRError) {
        let resource = response.body
        guard let id = resource["id"].string, let version = resource["meta"]["versionId"].string
        else { throw .missing("id and version") }
        (self.resource, self.id, self.version) = (resource, id, version)
        (wasCreated, self.isInferred, warnings) = (
            response.status == 201, isInferred, response.warnings
        )
    }
}

/// Interactions with one resource. A resource is any `Codable` value that has FHIR's `resourceType`, or a ``FHIRJSON``.
extension FHIRClient {
    /// Reads the current version, or an earlier one.
    ///
    /// - Throws: `notFound`, or `gone` if it was deleted.
    public func read<Resource: Decodable>(
        _ type: String, id: String, version: String? = nil, as: Resource.Type = FHIRJSON.self
    ) async throws(FHIRError) -> FHIRVersioned<Resource> {
        var target = try URLText.instance(type, id)
        if let version { target += "/_history/\(try URLText.id(version, "a version"))" }
        return try FHIRVersioned(await send(.get(target)))
    }

    /// Stores a resource under an id that the server chooses.
    ///
    /// - Parameter criteria: if a resource matches, it is returned and nothing is written. The new resource must match
    ///   them itself, as with its own identifier: the client then repeats the request after a lost response.
    /// - Throws: `conflict` if several resources match. Without criteria, `outcomeUnknown` if the response is lost.
    @discardableResult
    public func create(_ resource: some Encodable, ifNoneExist criteria: FHIRQuery? = nil)
        async throws(FHIRError) -> FHIRWritten
    {
        let body = try FHIRJSON(encoding: resource)
        var request = Request(
            method: .POST, target: try URLText.type(body["resourceType"].string),
            repetition: criteria == nil ? .never : .guarded, body: body)
        if let criteria {
            request.headers.add(name: "If-None-Exist", value: try criteria.condition())
        }
        let response = try await send(request)
        return try FHIRWritten(
            response, isInferred: response.followsLostResponse && response.status != 201)
    }

    /// Replaces the whole resource if it is still at `version`. **Elements that your type has no property for are
    /// removed**: to keep them, update a ``FHIRJSON`` or use a patch.
    ///
    /// After a lost response the client repeats the request, and reads the history to tell its own write from another's.
    ///
    /// - Throws: `conflict` if another write came first. `outcomeUnknown` if the history cannot settle it.
    @discardableResult
    public func update(_ resource: some Encodable, ifVersion version: String)
        async throws(FHIRError) -> FHIRWritten
    {
        try await replace(FHIRJSON(encoding: resource), version)
    }

    /// Creates or replaces the resource under its own id, whatever is stored.
    ///
    /// - Throws: `outcomeUnknown` if the response is lost, because a repetition could undo another's write.
    @discardableResult
    public func put(_ resource: some Encodable) async throws(FHIRError) -> FHIRWritten {
        try await replace(FHIRJSON(encoding: resource), nil)
    }

    /// Changes some elements, all or none.
    ///
    /// - Parameter version: with it, the request is repeated after a lost response.
    /// - Throws: `conflict` if the version check or a `test` fails. `outcomeUnknown` if a response is lost, unless a
    ///   repetition succeeds or another kind of write has come first.
    @discardableResult
    public func patch(
        _ type: String, id: String, _ operations: [FHIRPatchOperation],
        ifVersion version: String? = nil
    ) async throws(FHIRError) -> FHIRWritten {
        var request = Request(
            method: .PATCH, target: try URLText.instance(type, id), repetition: .never,
            body: FHIRJSON(operations.map(\.json)))
        request.contentType = FHIRPatchOperation.mediaType
        return try written(await send(request, ifVersion: version))
    }

    /// Deletes a resource and keeps its history. Without a version, it is no error if there is none.
    ///
    /// - Parameter version: with it, the request is repeated after a lost response.
    /// - Throws: `conflict` if the version check fails.
    public func delete(_ type: String, id: String, ifVersion version: String? = nil)
        async throws(FHIRError)
    {
        let request = Request(
            method: .DELETE, target: try URLText.instance(type, id), repetition: .never)
        _ = try await send(request, ifVersion: version)
    }

    private func replace(_ body: FHIRJSON, _ version: String?) async throws(FHIRError)
        -> FHIRWritten
    {
        let target = try URLText.instance(body["resourceType"].string, body["id"].string)
        let request = Request(method: .PUT, target: target, repetition: .never, body: body)
        return try written(await send(request, ifVersion: version))
    }

    private func written(_ result: (response: Response, isInferred: Bool)) throws(FHIRError)
        -> FHIRWritten
    {
        try FHIRWritten(result.response, isInferred: result.isInferred)
    }

    private func send(_ unchecked: Request, ifVersion version: String?) async throws(FHIRError)
        -> (response: Response, isInferred: Bool)
    {
        guard let version else { return (try await send(unchecked), false) }
        var request = unchecked
        request.repetition = .guarded
        request.headers.add(name: "If-Match", value: try URLText.entityTag(version))
        do {
            return (try await send(request), false)
        } catch {
            let write = CheckedWrite(
                method: request.method.rawValue, target: request.target, version: version,
                resource: request.body ?? .null)
            let entries = try await settle([write], after: error)
            return (Response(status: 200, body: entries[0]["resource"]), true)
        }
    }
}
