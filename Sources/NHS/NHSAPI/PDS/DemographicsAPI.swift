import AccessModel
import FHIRDatabase
import FHIRSearch
import FHIRServer
import FHIRValidation
import NHSRecords

/// The Personal Demographics Service (docs/reference/pds.md): routes, access modes and headers.
struct DemographicsAPI: FHIRFacade {
    typealias Mode = ServiceGrant.DemographicsMode

    static let codeSystem = "https://fhir.nhs.uk/R4/CodeSystem/Spine-ErrorOrWarningCode"
    static let path: String = NHSService.demographicsPath
    /// The modes of a caller whose grant is unrestricted.
    private static let unrestrictedModes: Set<Mode> = [.worker]

    let base: String
    let service = NHSService.pds
    let mount = Self.path
    let contentType = "application/fhir+json"
    /// Creates on this node run one at a time, because each changes the record of the block in use.
    let allocations = AdmissionGate(capacity: 1, waitersMax: 256)

    /// A request whose caller and headers have been checked. It is a class because each handler captures it.
    final class Call: Sendable {
        let request: FacadeRequest
        let mode: Mode
        let requestID: String

        init(request: FacadeRequest, mode: Mode, requestID: String) {
            (self.request, self.mode, self.requestID) = (request, mode, requestID)
        }
    }

    func operation(for request: FacadeRequest) throws -> FacadeOperation {
        // The description's base URLs end in a slash, which clients sometimes double.
        var path: [String] = request.path
        if path.contains(where: \.isEmpty) { path.removeAll(where: \.isEmpty) }
        let number = path.count > 1 ? path[1] : nil
        func operation(
            _ name: String, _ modes: [Mode], isWrite: Bool = false,
            _ prepare: @escaping @Sendable (Call) throws -> FacadeOperation.Handler
        ) -> FacadeOperation {
            let resource = number.flatMap { NHSNumber.isValid($0) ? "Patient/\($0)" : nil }
            return FacadeOperation("pds-" + name, isWrite: isWrite, resource: resource) {
                let call = try Self.call(request, modes: modes, number: number, isWrite: isWrite)
                guard call.mode == .patient, let number, number != request.grant.patient else {
                    return try prepare(call)
                }
                return { store, body in
                    try await Self.requireOwn(number, call.request, store)
                    return try await prepare(call)(store, body)
                }
            }
        }
        switch (request.method, path.first, number, path.count) {
        case ("GET", "Patient", nil, 1):
            return operation("search", [.worker, .application], search)
        case ("POST", "Patient", nil, 1):
            return operation("create", [.worker], isWrite: true, create)
        case ("GET", "Patient", let number?, 2):
            return operation("read", [.worker, .application, .patient]) { try read(number, $0) }
        case ("PATCH", "Patient", let number?, 2):
            return operation("update", [.worker, .patient], isWrite: true) {
                try update(number, $0)
            }
        case ("GET", "Patient", let number?, 3) where path[2] == "RelatedPerson":
            return operation("related-people", [.worker, .application, .patient]) {
                try relatedPeople(number, $0)
            }
        default:
            throw ServiceError(
                .unsupportedService,
                "The operations are GET and POST /Patient, GET and PATCH /Patient/NHS-NUMBER, and "
                    + "GET /Patient/NHS-NUMBER/RelatedPerson")
        }
    }

    func response(for error: any Error) -> FacadeResponse {
        ServiceError(error, invalid: .validationError).response(system: Self.codeSystem)
    }

    /// It resolves the token's number, so the refusal says nothing about the other.
    private static func requireOwn(
        _ number: String, _ request: FacadeRequest, _ store: ResourceStore
    ) async throws {
        guard let own = request.grant.patient,
            try await store.patient(own).identity?.numbers.contains(number) == true
        else {
            throw ServiceError(
                .accessDenied,
                "Patient access covers only the NHS number in the token's patient claim, and those merged with it"
            )
        }
    }

    /// - Parameter modes: those that allow the operation, the widest first.
    private static func call(
        _ request: FacadeRequest, modes: [Mode], number: String?, isWrite: Bool
    )
        throws(ServiceError) -> Call
    {
        let held =
            request.grant.isUnrestricted ? unrestrictedModes : request.grant.services.demographics
        guard let mode = modes.first(where: held.contains) else {
            let scopes = modes.map { "spine/pds.\($0)" }.joined(separator: " or ")
            let cause = "This operation needs the scope or role \(scopes)"
            if isWrite, !held.isEmpty { throw ServiceError(.invalidMethod, cause) }
            throw ServiceError(.accessDenied, cause, status: held.contains(.patient) ? 403 : 401)
        }
        let requestID = try request.requestID(missing: .missingValue, invalid: .invalidValue)
        if mode == .worker, let role = request.header("NHSD-Session-URID"),
            !role.isDigits
        {
            throw ServiceError(
                .invalidValue,
                "Invalid value - \(quoted(role)) in header NHSD-Session-URID. It must be digits")
        }
        if let number {
            guard NHSNumber.isValid(number) else {
                throw ServiceError(
                    .invalidResourceID,
                    "\(quoted(number)) is not an NHS number: 10 digits, the last a valid check digit"
                )
            }
            try request.requireNoQuery(.additionalProperties)
        }
        return Call(request: request, mode: mode, requestID: requestID)
    }
}
