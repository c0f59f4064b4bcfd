import HTTPTypes
import JSON
import NIOCore
import Testing

/// The client's side of Bulk Data.
extension FHIRClient {
    static let respondAsync = ["Prefer": "respond-async"]

    /// - Returns: the status URL.
    func kickOff(_ path: String, _ body: JSONValue? = nil) async throws -> String {
        let reply = try await send(
            body == nil ? .get : .post, path, Self.respondAsync, bytes: body?.serialized())
        try #require(reply.status == 202, "\(reply.issue)")
        return try #require(reply.headers[.contentLocation])
    }

    /// The URLs of a manifest's `output` or `deleted`.
    func fileURLs(_ status: String, _ section: String = "output") async throws -> [String] {
        let reply = try await get(status)
        try #require(reply.status == 200, "\(reply.issue)")
        return try #require(reply.body[section]?.array).compactMap { $0["url"]?.string }
    }

    func download(_ url: String, prefer: String? = nil) async throws -> [JSONValue] {
        var headers: HTTPFields = [.accept: "application/fhir+ndjson"]
        headers[.authorization] = authorization
        headers[HTTPField.Name("Prefer")!] = prefer
        let response = try await client.executeRequest(
            uri: String(url.dropFirst(Self.origin.count)), method: .get,
            headers: headers, body: nil)
        try #require(response.status.code == 200)
        #expect(response.headers[.contentType] == "application/fhir+ndjson")
        return try Array(response.body.readableBytesView).split(separator: UInt8(ascii: "\n")).map {
            try JSONParser.parse(Array($0))
        }
    }

    func lines(_ status: String, _ section: String = "output") async throws -> [JSONValue] {
        var lines: [JSONValue] = []
        for url in try await fileURLs(status, section) { lines += try await download(url) }
        return lines
    }

    /// Runs an export, and returns the sorted ids.
    func exported(_ path: String, _ body: JSONValue? = nil) async throws -> String {
        try await lines(kickOff(path, body)).compactMap { $0["id"]?.string }.sorted()
            .joined(separator: " ")
    }
}
