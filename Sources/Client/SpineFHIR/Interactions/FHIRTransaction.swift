import Foundation
import NIOHTTP1

/// Writes that are applied together or not at all. The methods are those of ``FHIRClient``.
public struct FHIRTransaction: Sendable {
    private var entries: [FHIRJSON] = []

    /// An empty transaction.
    public init() {}

    /// The Bundle that is sent.
    public var bundle: FHIRJSON {
        [
            "resourceType": "Bundle", "type": "transaction",
            "entry": entries.isEmpty ? .null : FHIRJSON(entries),
        ]
    }

    /// Adds a create.
    ///
    /// - Returns: a `reference` to the new resource, or to the match, for the other resources of this transaction.
    @discardableResult
    public mutating func create(_ resource: some Encodable, ifNoneExist criteria: FHIRQuery? = nil)
        throws(FHIRError) -> String
    {
        let body = try FHIRJSON(encoding: resource)
        let url = UUID.newURN()
        let request: FHIRJSON = [
            "method": "POST", "url": FHIRJSON(try URLText.type(body["resourceType"].string)),
            "ifNoneExist": FHIRJSON(try criteria?.condition()),
        ]
        entries.append(["fullUrl": FHIRJSON(url), "resource": body, "request": request])
        return url
    }

    /// Adds an update with a version check.
    public mutating func update(_ resource: some Encodable, ifVersion version: String)
        throws(FHIRError)
    {
        let body = try FHIRJSON(encoding: resource)
        try add("PUT", body["resourceType"].string, body["id"].string, body, version)
    }

    /// Adds a create or update under the resource's own id.
    public mutating func put(_ resource: some Encodable) throws(FHIRError) {
        let body = try FHIRJSON(encoding: resource)
        try add("PUT", body["resourceType"].string, body["id"].string, body, nil)
    }

    /// Adds a patch.
    public mutating func patch(
        _ type: String, id: String, _ operations: [FHIRPatchOperation],
        ifVersion version: String? = nil
    ) throws(FHIRError) {
        let binary: FHIRJSON = [
            "resourceType": "Binary", "contentType": FHIRJSON(FHIRPatchOperation.mediaType),
            "data": FHIRJSON(Data(FHIRJSON(operations.map(\.json)).bytes).base64EncodedString()),
        ]
        try add("PATCH", type, id, binary, version)
    }

    /// Adds a delete.
    public mutating func delete(_ type: String, id: String, ifVersion version: String? = nil)
        throws(FHIRError)
    {
        try add("DELETE", type, id, .null, version)
    }

    mutating func add(
        _ method: FHIRJSON, _ type: String?, _ id: String?, _ resource: FHIRJSON, _ version: String?
    ) throws(FHIRError) {
        let request: FHIRJSON = [
            "method": method, "url": FHIRJSON(try URLText.instance(type, id)),
            "ifMatch": FHIRJSON(try version.map(URLText.entityTag)),
        ]
        entries.append(["resource": resource, "request": request])
    }
}

/// The result of a transaction.
public struct FHIRCommitted: Sendable {
    /// The stored resource of each entry, in order, with its id and version; ``FHIRJSON/null`` for a delete.
    public var resources: [FHIRJSON]
    /// A response was lost, so the results may have been found already stored. See ``FHIRWritten/isInferred``.
    public var isInferred: Bool
    /// The server's warnings for each entry.
    public var warnings: [[String]]
}

extension FHIRClient {
    /// Commits a transaction. After a lost response it is repeated only if each write has a version check or is a
    /// conditional create.
    ///
    /// - Throws: `conflict` if a check fails. `outcomeUnknown` if a lost response cannot be settled, as is the case for
    ///   a patch, or for a mixture of version checks and creates.
    @discardableResult
    public func commit(_ transaction: FHIRTransaction) async throws(FHIRError) -> FHIRCommitted {
        try await commit(bundle: transaction.bundle)
    }

    /// Commits a ready-made Bundle of type `transaction`, in the same way.
    @discardableResult
    public func commit(bundle: some Encodable) async throws(FHIRError) -> FHIRCommitted {
        let body = try FHIRJSON(encoding: bundle)
        guard body["resourceType"] == "Bundle", body["type"] == "transaction" else {
            throw .invalid("a transaction must be a Bundle of type transaction")
        }
        let entries = body["entry"].elements
        let checked = entries.compactMap(CheckedWrite.init(entry:))
        let (results, isInferred): ([FHIRJSON], Bool)
        do {
            let response = try await send(.bundle(body))
            results = response.body["entry"].elements
            isInferred = response.followsLostResponse && checked.isEmpty
        } catch {
            (results, isInferred) = (try await settle(checked, after: error), true)
            guard results.count == entries.count else { throw error }
        }
        guard results.count == entries.count else { throw .missing("result for each entry") }
        return FHIRCommitted(
            resources: results.map { $0["resource"] }, isInferred: isInferred,
            warnings: results.map { FHIRIssue.warnings(in: $0["response"]["outcome"]) })
    }
}

extension Request {
    /// A transaction or a batch.
    static func bundle(_ body: FHIRJSON) -> Request {
        let writes = body["entry"].elements.filter { $0["request"]["method"] != "GET" }
        // One check would not do: a partitioned base writes no new version of an unchanged shared resource.
        let isGuarded = writes.allSatisfy {
            let request = $0["request"]
            return CheckedWrite(entry: $0) != nil
                || request["method"] == "POST" && request["ifNoneExist"].string != nil
        }
        return Request(
            method: .POST, target: "",
            repetition: writes.isEmpty ? .read : isGuarded ? .guarded : .never, body: body)
    }
}

extension CheckedWrite {
    /// nil unless the entry names one resource and its version.
    init?(entry: FHIRJSON) {
        let request = entry["request"]
        guard let method = request["method"].string, ["PUT", "PATCH", "DELETE"].contains(method),
            let tag = request["ifMatch"].string, tag != "*", let target = request["url"].string,
            target.wholeMatch(of: /[A-Z][A-Za-z]*\/[A-Za-z0-9][A-Za-z0-9.\-]*/) != nil
        else { return nil }
        self.init(
            method: method, target: target, version: URLText.version(inEntityTag: tag),
            resource: entry["resource"], isInTransaction: true)
    }
}

extension UUID {
    static func newText() -> String { UUID().uuidString.lowercased() }
    static func newURN() -> String { "urn:uuid:\(newText())" }
}
