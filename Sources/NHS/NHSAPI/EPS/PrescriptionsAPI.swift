import AccessModel
import FHIRDatabase
import FHIRSearch
import FHIRServer
import JSON
import NHSRecords

/// The prescribing or dispensing API of the Electronic Prescription Service (docs/reference/eps.md): routes and access.
final class PrescriptionsAPI: FHIRFacade {
    enum Side: String, Sendable {
        case prescribing, dispensing
        /// The older API that has both, for clients with one base URL.
        case combined

        var roles: [String] {
            (self == .dispensing ? [] : ["prescriber"])
                + (self == .prescribing ? [] : ["dispenser"])
        }
    }

    enum Action: Equatable, Sendable {
        case prepare, validate
        /// nil if the message's event decides.
        case send(PrescriptionMessage.Endpoint?)
    }

    typealias Route = (path: String, name: String, action: Action)

    let side: Side
    let routes: [Route]
    let base: String
    let service = NHSService.eps
    let mount: String
    let settings: EPSSettings
    let contentType = "application/fhir+json"

    init(side: Side, base: String, settings: EPSSettings) {
        (self.side, self.base, self.settings) = (side, base, settings)
        mount = (side == .combined ? "/electronic-prescriptions" : "/fhir-\(side)") + "/FHIR/R4"
        routes = Self.routes(of: side)
    }

    /// A message whose sender may act for its organisation.
    final class Call: Sendable {
        let message: PrescriptionMessage
        let owner: String
        let requestID: String
        let settings: EPSSettings
        /// The reason for which a prescriber confirms the patient.
        let confirmation: String?

        init(
            _ message: PrescriptionMessage, owner: String, requestID: String, settings: EPSSettings,
            confirmation: String? = nil
        ) {
            self.confirmation = confirmation
            self.message = message
            self.owner = owner
            self.requestID = requestID
            self.settings = settings
        }

        /// - Parameter round: of a nominated download.
        func receipt(round: Int = 0) throws -> Receipt {
            try Receipt(identity: ["eps", owner, requestID, "\(round)"], content: [message.body])
        }

        func received(
            _ receipt: Receipt, at time: Int64, for patient: String, _ identity: PatientIdentity?,
            _ store: ResourceStore
        )
            -> Prescription.Received
        {
            let request = Prescription.Request(
                key: receipt.name, digest: receipt.digest,
                bundle: store.newID(prefix: "", for: patient))
            return Prescription.Received(message, request: request, time: time, identity: identity)
        }
    }

    private static func routes(of side: Side) -> [Route] {
        var all: [Route] =
            switch side {
            case .prescribing: [("$process-message", "prescribe", .send(.prescribe))]
            case .dispensing: [("$process-message", "dispense", .send(.dispense))]
            case .combined: [("$process-message", "message", .send(nil))]
            }
        if side != .dispensing {
            all.append(("$prepare", "prepare", .prepare))
            all.append(("Task/$free", "free", .send(.free)))
        }
        if side != .prescribing {
            all.append(("Task/$release", "release", .send(.release)))
            all.append(("Task", "task", .send(.task)))
            all.append(("Claim", "claim", .send(.claim)))
        }
        all.append(("$validate", "validate", .validate))
        return all
    }

    func operation(for request: FacadeRequest) throws -> FacadeOperation {
        let path = request.path.filter { !$0.isEmpty }.joined(separator: "/")
        guard let route = routes.first(where: { $0.path == path }) else {
            throw ServiceError(
                .notFound,
                "This API has only \(routes.map { "/" + $0.path }.joined(separator: ", "))"
            )
        }
        guard request.method == "POST" else {
            throw ServiceError(.badRequest, "/\(path) takes only POST", status: 405)
        }
        let isWrite = route.action != .prepare && route.action != .validate
        return FacadeOperation("eps-\(route.name)", isWrite: isWrite) { [self] in
            guard
                side.allows(request.grant, for: nil)
                    || route.action == .send(.free) && request.grant.isAdministrator
            else { throw side.denial("ODS-CODE") }
            let requestID = try request.requestID(missing: .missingValue, invalid: .invalidValue)
            try request.requireNoQuery(.invalidValue)
            try request.requireMediaType(
                ["application/fhir+json", "application/json"], .invalidValue)
            return { [self] store, bytes in
                return try await perform(
                    route.action, request, requestID, bytes, store.withRelease()
                ).dated
            }
        }
    }

    private func perform(
        _ action: Action, _ request: FacadeRequest, _ requestID: String, _ bytes: FacadeBody,
        _ store: ResourceStore
    ) async throws -> FacadeResponse {
        let body = try Self.json(bytes)
        var endpoint = PrescriptionMessage.Endpoint.prescribe
        switch action {
        case .validate:
            return try await validate(
                body, showsWarnings: request.header("X-Show-Validation-Warnings") == "true", store)
        case .prepare: break
        case .send(let fixed?): endpoint = fixed
        case .send(nil):
            if PrescriptionMessage.endpoint(of: body) == .dispense { endpoint = .dispense }
        }
        var call = Call(
            try .read(
                body, at: endpoint, zone: store.zone, needsSignature: action != .prepare),
            owner: request.owner, requestID: requestID, settings: settings,
            confirmation: endpoint == .prescribe ? try request.confirmation() : nil)
        if endpoint == .free { return try await free(call, by: request.grant, store) }
        let sender: Side = endpoint == .prescribe ? .prescribing : .dispensing
        if let own = try await holdersMessage(of: call, store),
            sender.allows(request.grant, for: own.organisation)
        {
            store.warn(
                "Task.requester has the prescriber's ODS code, so the Task is taken as from the pharmacy that holds the prescription"
            )
            call = Call(own, owner: call.owner, requestID: requestID, settings: settings)
        }
        guard sender.allows(request.grant, for: call.message.organisation) else {
            if let id = call.message.prescription { store.noteWrite(about: "Task/\(id.taskID)") }
            throw sender.denial(call.message.organisation)
        }
        if action == .prepare { return try await prepare(call, store) }
        switch (call.message.content, store.release) {
        case (.order, .failure(let failure)), (.release, .failure(let failure)):
            // What has happened already, such as a supply, is still recorded, and so is a cancellation.
            throw ServiceError(
                .serviceUnavailable,
                "This member cannot tell a controlled drug, because it cannot read dm+d: \(failure.diagnostics)"
            )
        default: return try await submit(call, store)
        }
    }

    func response(for error: any Error) -> FacadeResponse {
        var response = Self.response(for: error)
        if response.status == 405 { response.headers["Allow"] = "POST" }
        return response.dated
    }

    static func response(for cause: any Error) -> FacadeResponse {
        var error = ServiceError(cause, invalid: .invalidMessage)
        if (cause as? FHIRFailure)?.isStoreUnavailable == true || error.status == 503 {
            // A nominated download may have released some prescriptions by now.
            let advice: String =
                error.advisesRepetition ? "" : ". Send it again with the same X-Request-ID"
            error = ServiceError(.serviceUnavailable, error.diagnostics + advice)
        }
        let system: String =
            switch error.code {
            case .cancellationNotFound, .cancellationInvalid: "medicationrequest-status-history"
            case .duplicatePrescriptionID, .failureToProcess, .missingSignature,
                .withAnotherDispenser, .prescriptionNotFound, .invalidStateTransition,
                .invalidLineTransition, .itemNotFound, .maxRepeatMismatch, .repeatCountMismatch,
                .amendMismatch, .invalidMessage, .patientDeceased, .prescriptionCancelled,
                .prescriptionDispensed, .prescriptionExpired:
                "EPS-IssueCode"
            default: "Spine-ErrorOrWarningCode"
            }
        return error.response(system: "https://fhir.nhs.uk/CodeSystem/" + system)
    }
}

extension PrescriptionsAPI.Side {
    /// - Parameter organisation: nil for any.
    fileprivate func allows(_ grant: SMARTGrant, for organisation: String?) -> Bool {
        grant.isUnrestricted
            || grant.services.prescriptions.contains { role in
                switch role {
                case .prescriber(let code): self != .dispensing && code == organisation ?? code
                case .dispenser(let code): self != .prescribing && code == organisation ?? code
                case .tracker: false
                }
            }
    }

    fileprivate func denial(_ organisation: String) -> ServiceError {
        let needed = roles.map { "spine/eps.\($0):\(organisation)" }.joined(separator: " or ")
        return ServiceError(.accessDenied, "This request needs the scope or role \(needed)")
    }
}

extension FacadeResponse {
    /// Every OperationOutcome of EPS and the tracker has a time.
    var dated: FacadeResponse {
        FacadeResponse(
            status, PrescriptionResponses.dated(body, at: Int64(ResourceStore.now / 1_000)),
            headers: headers)
    }
}
