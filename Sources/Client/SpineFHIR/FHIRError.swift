/// Why a call failed, and what may be done about it.
public struct FHIRError: Error, Sendable, CustomStringConvertible {
    /// The kind of failure. A write was certainly not applied, unless it is ``outcomeUnknown`` or ``invalidResponse``.
    public enum Code: Sendable, Hashable {
        /// No endpoint took the request in time. It may be tried again.
        case unavailable
        /// A write may have been applied, or may be yet. Read to find out. A request to PDS or EPS can be sent again
        /// with the same request ID.
        case outcomeUnknown
        /// The resource does not exist, or the caller's scopes hide it (404).
        case notFound
        /// The resource was deleted, or a search's next page has expired (410).
        case gone
        /// The version check or the condition failed, or a unique value is taken (409, 412).
        case conflict
        /// The credentials or the token are missing or not accepted (401).
        case unauthenticated
        /// The caller may not do this (403).
        case forbidden
        /// The server refused for another reason, such as an invalid resource. See ``FHIRError/issues``.
        case refused
        /// What the caller gave cannot be sent.
        case invalidArgument
        /// The server reported success, but its response cannot be read, or does not fit the requested type.
        case invalidResponse
        /// The task was cancelled, or the client closed.
        case cancelled
    }

    /// The kind of failure.
    public var code: Code
    /// For people. The server's diagnostics may quote the resource that was sent.
    public var message: String
    /// The HTTP status, if a server responded.
    public var status: Int?
    /// The server's response, which is usually an OperationOutcome; otherwise ``FHIRJSON/null``.
    public var response = FHIRJSON.null
    /// The endpoint that was asked last.
    public var endpoint: String?

    /// An error without a response, for test doubles.
    public init(_ code: Code, _ message: String) { (self.code, self.message) = (code, message) }

    /// The issues of the server's OperationOutcome.
    public var issues: [FHIRIssue] { FHIRIssue.all(in: response) }

    /// The error code of an NHS API, such as `PRESCRIPTION_WITH_ANOTHER_DISPENSER`.
    public var serviceCode: String? { issues.lazy.compactMap(\.serviceCode).first }

    /// The message and the endpoint.
    public var description: String { message + (endpoint.map { " (\($0))" } ?? "") }

    /// The commands name the endpoint first.
    package var afterEndpoint: String { (endpoint.map { "\($0): " } ?? "") + message }

    static func invalid(_ message: String) -> FHIRError { FHIRError(.invalidArgument, message) }

    static func missing(_ element: String) -> FHIRError {
        FHIRError(.invalidResponse, "the response has no \(element)")
    }

    init(status: Int, response: FHIRJSON) {
        code =
            switch status {
            case 401: .unauthenticated
            case 403: .forbidden
            case 404: .notFound
            case 409, 412: .conflict
            case 410: .gone
            case 408, 429, 502...504: .unavailable
            default: .refused
            }
        var errors = FHIRIssue.all(in: response).filter(\.isError).prefix(5).map(\.description)
        // The API for subscriptions to events has these forms instead.
        let fields = response["validationErrors"]
        errors += fields.names.prefix(5).map { "\($0): \(fields[$0].string ?? "invalid")" }
        if let cause = response["errors"].string { errors.append(cause) }
        message = "HTTP \(status)" + (errors.isEmpty ? "" : ": " + errors.joined(separator: "; "))
        (self.status, self.response) = (status, response)
    }

    /// This failure followed an attempt that may have been applied.
    var leavingOutcomeUnknown: FHIRError {
        guard code != .outcomeUnknown else { return self }
        var error = self
        (error.code, error.message) = (.outcomeUnknown, "outcome unknown: \(message)")
        return error
    }
}

/// One issue of an OperationOutcome.
public struct FHIRIssue: Sendable, Hashable, CustomStringConvertible {
    /// `fatal`, `error`, `warning` or `information`.
    public var severity: String
    /// FHIR's issue type, such as `required` or `duplicate`.
    public var code: String
    /// The code in `details`, which the NHS APIs set.
    public var serviceCode: String?
    /// The diagnostics, or else the text of `details`.
    public var text: String?
    /// The FHIRPath of each element concerned.
    public var expressions: [String]

    /// The code, the elements and the text.
    public var description: String {
        let places = expressions.filter { text?.contains($0) != true }
        return ([serviceCode ?? code] + places + [text].compactMap(\.self)).joined(separator: ": ")
    }

    var isError: Bool { severity == "error" || severity == "fatal" }

    static func warnings(in outcome: FHIRJSON) -> [String] {
        all(in: outcome).filter { $0.severity == "warning" }.compactMap(\.text)
    }

    static func all(inEntriesOf bundle: FHIRJSON) -> [FHIRIssue] {
        bundle.resources(ofType: "OperationOutcome").flatMap(all(in:))
    }

    static func all(in outcome: FHIRJSON) -> [FHIRIssue] {
        outcome["issue"].elements.map { issue in
            let coding = issue["details"]["coding"][0]
            return FHIRIssue(
                severity: issue["severity"].string ?? "error",
                code: issue["code"].string ?? "unknown", serviceCode: coding["code"].string,
                text: issue["diagnostics"].string ?? issue["details"]["text"].string
                    ?? coding["display"].string,
                expressions: issue["expression"].elements.compactMap(\.string))
        }
    }
}
