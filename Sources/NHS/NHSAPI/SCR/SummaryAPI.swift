import AccessModel
import FHIRDatabase
import FHIRServer
import JSON
import NHSRecords

/// The Summary Care Record (docs/reference/scr.md): routes, access, headers and errors.
struct SummaryAPI: FHIRFacade {
    let base: String
    /// Whether an upload is refused if its patient does not match PDS.
    let refusesMismatch: Bool
    let service = NHSService.scr
    let mount = "/summary-care-record/FHIR/R4"
    let contentType = "application/fhir+json"

    static let readers: [ServiceGrant.SummaryRole] = [.reader, .writer, .application]
    static let uploaders: [ServiceGrant.SummaryRole] = [.writer, .application]
    // The description allows these two operations only with a user present.
    static let permissionSetters: [ServiceGrant.SummaryRole] = [.writer]
    static let alerters: [ServiceGrant.SummaryRole] = [.reader, .writer]

    static func scopes(_ roles: [ServiceGrant.SummaryRole]) -> [String] {
        roles.map { "spine/scr.\($0.rawValue)" }
    }

    func operation(for request: FacadeRequest) throws -> FacadeOperation {
        func operation(
            _ name: String, _ roles: [ServiceGrant.SummaryRole],
            _ prepare: @escaping @Sendable (FacadeRequest) throws -> FacadeOperation.Handler
        ) -> FacadeOperation {
            FacadeOperation("scr-\(name)", isWrite: request.method == "POST") {
                try Self.authorize(request, roles)
                try Self.checkHead(request)
                return try prepare(request)
            }
        }
        switch (request.method, request.path.filter { !$0.isEmpty }) {
        case ("GET", ["DocumentReference"]): return operation("latest", Self.readers, latest)
        case ("GET", ["Bundle"]): return operation("read", Self.readers, read)
        case ("POST", ["Bundle"]): return operation("upload", Self.uploaders, upload)
        case ("POST", ["$setPermission"]):
            return operation("set-permission", Self.permissionSetters, setPermission)
        case ("POST", ["AuditEvent"]): return operation("alert", Self.alerters, alert)
        case (_, ["DocumentReference"]), (_, ["Bundle"]), (_, ["$setPermission"]),
            (_, ["AuditEvent"]):
            throw ServiceError(
                .badRequest, "This API does not support \(quoted(request.method)) here", status: 405
            )
        default:
            throw ServiceError(
                .notFound,
                "This API has only /DocumentReference, /Bundle, /$setPermission and /AuditEvent")
        }
    }

    /// The description has no 408, takes the issue's code from the status, and puts the cause in `details.text`.
    func response(for error: any Error) -> FacadeResponse {
        var failure = ServiceError(error, invalid: .badRequest)
        if let cause = error as? FHIRFailure {
            if cause.status == 504 { failure.status = 504 }
            if failure.status == 408, cause.status != 408 { failure.status = 503 }
        }
        var response = failure.response(
            system: "https://fhir.nhs.uk/CodeSystem/Spine-ErrorOrWarningCode")
        let issues = response.body.items("issue").map { issue in
            issue.with("code", Self.issueCodes[failure.status] ?? issue["code"])
                .with("details", issue["details"]?.with("text", .string(failure.diagnostics)))
        }
        response.body = response.body.with("issue", items: issues)
        return response
    }

    private static let issueCodes: [Int: JSONValue] = [
        400: "invalid", 405: "not-supported", 413: "invalid", 415: "not-supported", 500: "unknown",
        503: "transient", 504: "transient",
    ]

    static func authorize(_ request: FacadeRequest, _ roles: [ServiceGrant.SummaryRole])
        throws(ServiceError)
    {
        let held = request.grant.services.summaries
        guard !request.grant.isUnrestricted, held.isDisjoint(with: roles) else { return }
        let names = scopes(roles).joined(separator: " or ")
        throw ServiceError(
            .accessDenied, "This request needs the scope or role \(names)",
            status: held.isEmpty ? 401 : 403)
    }

    private static func checkHead(_ request: FacadeRequest) throws(ServiceError) {
        if request.header("X-Request-ID") != nil {
            _ = try request.requestID(missing: .badRequest, invalid: .badRequest)
        }
        if let role = request.header("NHSD-Session-URID"), !role.isDigits {
            throw ServiceError(
                .badRequest,
                "Invalid value - \(quoted(role)) in header NHSD-Session-URID. It must be digits")
        }
        guard request.method == "POST" else { return }
        try request.requireNoQuery(.badRequest)
        do {
            try request.requireMediaType(
                ["application/fhir+json", "application/json"], .badRequest)
        } catch {
            throw ServiceError(error.code, error.diagnostics, status: 415)
        }
    }
}
