import FHIRCore
import FHIRDatabase
import FHIRServer
import HTTPTypes
import JSON
import Logging
import NIOCore
import Synchronization
import Testing

/// An answer with its body parsed.
struct FHIRReply: Sendable {
    var status: Int
    var headers: HTTPFields
    var text: [UInt8]
    var body: JSONValue

    var etag: String? { headers[.eTag] }
    var location: String? { headers[.location] }
    /// `code` and `diagnostics` of an OperationOutcome's only issue.
    var issue: (code: String?, diagnostics: String?) {
        guard body["resourceType"]?.string == "OperationOutcome" else { return (nil, nil) }
        let issue = body["issue"]?.array?.first
        return (issue?["code"]?.string, issue?["diagnostics"]?.string)
    }
    var entries: [JSONValue] { body["entry"]?.array ?? [] }
    /// `Type/id` of each entry's resource, in order.
    var found: [String] {
        entries.compactMap { entry in
            guard let resource = entry["resource"] else { return nil }
            return "\(resource["resourceType"]?.string ?? "?")/\(resource["id"]?.string ?? "?")"
        }
    }
    func link(_ relation: String) -> String? {
        body["link"]?.array?.first { $0["relation"]?.string == relation }?["url"]?.string
    }
}

/// Speaks FHIR to an application under test.
struct FHIRClient: Sendable {
    static let origin = "http://localhost"
    static let base = origin + "/fhir"

    var client: DirectClient
    var service: TestRecordService
    var settings = FHIRServerSettings()
    /// The `Authorization` header of every request.
    var authorization: String?
    var partitions: TestPartitions?

    /// Runs the indexer for some steps, or until it has nothing to do.
    func index(steps: Int = .max, recordsMax: Int = 500) async throws {
        for (records, settings) in partitions?.replicas ?? [(service, settings)] {
            let indexer = FHIRIndexer(
                records: records, settings: settings.database, logger: Logger(label: "test"))
            for _ in 0..<steps {
                guard try await indexer.step(recordsMax: recordsMax) else { break }
            }
        }
    }

    func send(
        _ method: HTTPRequest.Method, _ path: String, _ headers: [String: String] = [:],
        bytes: [UInt8]? = nil
    ) async throws -> FHIRReply {
        var fields = HTTPFields()
        for (name, value) in headers {
            fields.append(HTTPField(name: try #require(HTTPField.Name(name)), value: value))
        }
        if let authorization { fields[.authorization] = authorization }
        if bytes != nil, fields[.contentType] == nil {
            fields[.contentType] = "application/fhir+json"
        }
        let uri = path.hasPrefix(Self.origin) ? String(path.dropFirst(16)) : "/fhir/\(path)"
        let response = try await client.executeRequest(
            uri: uri, method: method, headers: fields, body: bytes.map { ByteBuffer(bytes: $0) })
        #expect(response.headers[.cacheControl] == "no-store", "\(uri)")
        let text = Array(response.body.readableBytesView)
        return FHIRReply(
            status: response.status.code, headers: response.headers, text: text,
            body: text.isEmpty ? .null : try JSONParser.parse(text))
    }

    func get(_ path: String, _ headers: [String: String] = [:]) async throws -> FHIRReply {
        try await send(.get, path, headers)
    }

    func put(
        _ path: String, _ body: JSONValue, _ headers: [String: String] = [:]
    ) async throws -> FHIRReply {
        try await send(.put, path, headers, bytes: body.serialized())
    }

    func post(
        _ path: String, _ body: JSONValue, _ headers: [String: String] = [:]
    ) async throws -> FHIRReply {
        try await send(.post, path, headers, bytes: body.serialized())
    }

    func delete(_ path: String, _ headers: [String: String] = [:]) async throws -> FHIRReply {
        try await send(.delete, path, headers)
    }
}

/// Runs a test against a fresh store without validation or a search index. Ids of the server are `new-1`, `new-2`, ….
func withFHIR(
    _ change: (inout FHIRLimits) -> Void = { _ in },
    _ test: @Sendable (FHIRClient) async throws -> Void
) async throws {
    var settings = FHIRServerSettings()
    settings.validation = .off
    change(&settings.limits)
    try await withFHIR(settings, test)
}

/// The same with a complete search index.
func withIndexedFHIR(
    _ change: (inout FHIRServerSettings) -> Void = { _ in },
    _ test: @Sendable (FHIRClient) async throws -> Void
) async throws {
    var settings = FHIRServerSettings()
    change(&settings)
    try await withFHIR(settings) { fhir in
        try await fhir.index()
        try await test(fhir)
    }
}

func json(_ text: String) throws -> JSONValue { try JSONParser.parse(Array(text.utf8)) }

extension FHIRClient {
    /// PUTs one resource for each line of `Type/id members`, where the members are JSON with ' for ".
    func store(_ lines: String) async throws {
        for line in lines.split(separator: "\n") {
            let path = line.prefix { $0 != " " }
            let (type, id) = (path.split(separator: "/")[0], path.split(separator: "/")[1])
            let members = line.dropFirst(path.count)
            let text =
                "{'resourceType':'\(type)','id':'\(id)'\(members.isEmpty ? "" : ",")\(members)}"
            let reply = try await put(String(path), json(text.replacing("'", with: "\"")))
            try #require(reply.status / 100 == 2, "\(path): \(reply.issue)")
        }
    }

    /// The ids on all pages, with `+` before included ones; or the status of a failure.
    func ids(_ query: String, _ headers: [String: String] = [:]) async throws -> String {
        var ids: [String] = []
        var next: String? = query.replacing("|", with: "%7C").replacing(" ", with: "%20")
        while let url = next {
            let reply = try await get(url, headers)
            guard reply.status == 200 else { return "\(reply.status)" }
            ids += reply.entries.map {
                ($0["search"]?["mode"] == "include" ? "+" : "")
                    + ($0["resource"]?["id"]?.string ?? "outcome")
            }
            next = reply.link("next")
        }
        return ids.joined(separator: " ")
    }
}

func withFHIR(_ settings: FHIRServerSettings, _ test: @Sendable (FHIRClient) async throws -> Void)
    async throws
{
    let service = try TestRecordService()
    let ids = IDCounter()
    let partitions = try TestPartitions.count.map { try TestPartitions($0, settings) }
    let client = DirectClient(service, settings: partitions?.settings ?? settings) {
        partitions == nil && settings.bases == nil ? ids.next() : randomResourceID()
    }
    try await test(
        FHIRClient(client: client, service: service, settings: settings, partitions: partitions))
}

private final class IDCounter: Sendable {
    private let count = Mutex(0)

    @Sendable func next() -> String {
        count.withLock { count in
            count += 1
            return "new-\(count)"
        }
    }
}

func patient(
    _ id: String? = nil, family: String = "Chalmers", given: [String] = ["Peter"],
    birthDate: String? = nil, gender: String? = nil, identifier: (String, String)? = nil
) -> JSONValue {
    var resource = JSONObject(["resourceType": "Patient"])
    if let id { resource["id"] = .string(id) }
    if let identifier {
        resource["identifier"] = [
            ["system": .string(identifier.0), "value": .string(identifier.1)]
        ]
    }
    resource["name"] = [
        ["family": .string(family), "given": .array(given.map { .string($0) })]
    ]
    if let gender { resource["gender"] = .string(gender) }
    if let birthDate { resource["birthDate"] = .string(birthDate) }
    return .object(resource)
}
