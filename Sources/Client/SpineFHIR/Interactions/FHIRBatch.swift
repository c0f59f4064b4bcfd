/// Reads and writes that are sent together, run in any order, and succeed or fail one by one. The methods are those of
/// ``FHIRClient``. For writes that depend on each other, use ``FHIRTransaction``.
public struct FHIRBatch: Sendable {
    private var list = FHIRTransaction()

    /// An empty batch.
    public init() {}

    /// The Bundle that is sent.
    public var bundle: FHIRJSON {
        var bundle = list.bundle
        bundle["type"] = "batch"
        return bundle
    }

    /// Adds a read.
    public mutating func read(_ type: String, id: String) throws(FHIRError) {
        try list.add("GET", type, id, .null, nil)
    }

    /// Adds a create.
    public mutating func create(_ resource: some Encodable, ifNoneExist criteria: FHIRQuery? = nil)
        throws(FHIRError)
    {
        try list.create(resource, ifNoneExist: criteria)
    }

    /// Adds an update with a version check.
    public mutating func update(_ resource: some Encodable, ifVersion version: String)
        throws(FHIRError)
    {
        try list.update(resource, ifVersion: version)
    }

    /// Adds a create or update under the resource's own id.
    public mutating func put(_ resource: some Encodable) throws(FHIRError) {
        try list.put(resource)
    }

    /// Adds a patch.
    public mutating func patch(
        _ type: String, id: String, _ operations: [FHIRPatchOperation],
        ifVersion version: String? = nil
    ) throws(FHIRError) {
        try list.patch(type, id: id, operations, ifVersion: version)
    }

    /// Adds a delete.
    public mutating func delete(_ type: String, id: String, ifVersion version: String? = nil)
        throws(FHIRError)
    {
        try list.delete(type, id: id, ifVersion: version)
    }
}

/// An entry of a batch that succeeded.
public struct FHIRBatchEntry: Sendable {
    /// The resource that was read or stored; ``FHIRJSON/null`` for a delete.
    public var resource: FHIRJSON
    /// See ``FHIRWritten/wasCreated``.
    public var wasCreated = false
    /// See ``FHIRWritten/isInferred``.
    public var isInferred: Bool
    /// The server's warnings.
    public var warnings: [String] = []

    /// The resource's version.
    public var version: String? { resource["meta"]["versionId"].string }
}

extension FHIRClient {
    /// Runs a batch. After a lost response it is repeated only if each write has a version check or is a conditional create.
    ///
    /// - Returns: each entry's result, in order. An entry that is `unavailable` can be sent again.
    /// - Throws: if the batch as a whole fails. After `outcomeUnknown`, any of its writes may have been applied.
    public func run(_ batch: FHIRBatch) async throws(FHIRError) -> [Result<
        FHIRBatchEntry, FHIRError
    >] {
        try await run(bundle: batch.bundle)
    }

    /// Runs a ready-made Bundle of type `batch`, in the same way.
    public func run(bundle: some Encodable) async throws(FHIRError) -> [Result<
        FHIRBatchEntry, FHIRError
    >] {
        let body = try FHIRJSON(encoding: bundle)
        guard body["resourceType"] == "Bundle", body["type"] == "batch" else {
            throw .invalid("a batch must be a Bundle of type batch")
        }
        let request = Request.bundle(body)
        let response = try await send(request)
        let (sent, received) = (body["entry"].elements, response.body["entry"].elements)
        guard sent.count == received.count else { throw .missing("result for each entry") }
        var results: [Result<FHIRBatchEntry, FHIRError>] = []
        for (entry, reply) in zip(sent, received) {
            do throws(FHIRError) {
                let value = try await result(
                    of: entry, reply, in: request, isRepeated: response.followsLostResponse)
                results.append(.success(value))
            } catch {
                results.append(.failure(error))
            }
        }
        return results
    }

    private func result(
        of entry: FHIRJSON, _ reply: FHIRJSON, in request: Request, isRepeated: Bool
    )
        async throws(FHIRError) -> FHIRBatchEntry
    {
        guard let status = reply["response"]["status"].string.flatMap({ Int($0.prefix(3)) }) else {
            throw .missing("status of an entry")
        }
        let (method, outcome) = (entry["request"]["method"], reply["response"]["outcome"])
        if status < 400 {
            return FHIRBatchEntry(
                resource: reply["resource"], wasCreated: status == 201,
                isInferred: isRepeated && method == "POST" && status != 201,
                warnings: FHIRIssue.warnings(in: outcome))
        }
        let error = FHIRError(status: status, response: outcome)
        guard method != "GET",
            isRepeated || Attempts.Failure.mayBeApplied(despite: status, isFacade: false)
        else {
            throw error
        }
        let writes = [entry].compactMap(CheckedWrite.init(entry:))
        let settled = try await settle(writes, after: error.leavingOutcomeUnknown)
        return FHIRBatchEntry(resource: settled[0]["resource"], isInferred: true)
    }
}
