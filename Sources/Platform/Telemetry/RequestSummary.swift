/// What the request log and a request's span say. No field may hold a key, a resource's id, a query or a body.
package struct RequestSummary: Sendable {
    package enum Outcome: Sendable {
        /// Includes a record that does not exist, and a call that the client cancelled.
        case served
        case clientError
        /// Includes overload and rate limits.
        case serverError
    }

    package enum Status: Sendable {
        case http(Int)
        case grpc(code: Int, name: String)
    }

    private static let fieldBytesMax = 256

    /// A gRPC method or a FHIR interaction.
    package var operation = "unknown"
    package var resourceType: String?
    package var keyspace: String?
    package var requestID: String?
    /// The authenticated user.
    package var caller: String?
    package var address: String?
    package var cause: String?
    /// Another member served the request, or parts of it, and knows the caller.
    package var isForwarded = false

    /// Printable ASCII of bounded length, so that a client cannot forge a line of the log.
    static func printable(_ text: String) -> String {
        String(
            decoding: text.utf8.prefix(fieldBytesMax).map {
                0x20...0x7E ~= $0 ? $0 : UInt8(ascii: "?")
            }, as: UTF8.self)
    }

    func spanAttributes(_ status: Status) -> [String: TraceSpan.Value] {
        var attributes = [
            "spine.keyspace": keyspace, "spine.request_id": requestID, "spine.cause": cause,
            "spine.resource_type": resourceType, "enduser.id": caller,
        ].compactMapValues { $0.map { TraceSpan.Value.text(Self.printable($0)) } }
        switch status {
        case .http(let code): attributes["http.response.status_code"] = .number(code)
        case .grpc(let code, _):
            attributes["rpc.system"] = .text("grpc")
            attributes["rpc.grpc.status_code"] = .number(code)
        }
        return attributes
    }
}
