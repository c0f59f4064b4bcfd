import AccessModel
import FHIRDatabase
import FHIRSearch
import FHIRServer
import JSON
import NHSRecords

/// The prescribing or dispensing API of the Electronic Prescription Service (docs/reference/eps.md): routes and access.
struct PrescriptionsAPI: FHIRFacade {
    enum Side: String, Sendable { case prescribing, dispensing }

    let side: Side
    let base: String
    let service = NHSService.eps
    let mount: String
    /// The length of the `RecoveryWindow`.
    let recoveryHours: Int
    let contentType = "application/fhir+json"

    init(side: Side, base: String, recoveryHours: Int = 0) {
        self.recoveryHours = recoveryHours
        (self.side, self.base) = (side, base)
        mount = "/fhir-\(side)/FHIR/R4"
    }

    /// A message whose sender may act for its organisation.
    struct Call: Sendable {
        let message: PrescriptionMessage
        let owner: String
        let requestID: String
        let recoveryHours: Int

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

    private var routes: [(path: String, name: String, endpoint: PrescriptionMessage.Endpoint)] {
        side == .prescribing
            ? [("$process-message", "prescribe", .prescribe)]
            : [
                ("Task/$release", "release", .release), ("$process-message", "dispense", .dispense),
                ("Task", "task", .task), ("Claim", "claim", .claim),
            ]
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
        let role = side == .prescribing ? "prescriber" : "dispenser"
        return FacadeOperation("eps-\(route.name)", isWrite: true) {
            let (isOpen, own) = (request.grant.isUnrestricted, organisations(of: request.grant))
            let needed = "This request needs the scope or role spine/eps.\(role):"
            guard isOpen || !own.isEmpty else {
                throw ServiceError(.accessDenied, needed + "ODS-CODE")
            }
            let requestID = try request.requestID(missing: .missingValue, invalid: .invalidValue)
            try request.requireNoQuery(.invalidValue)
            try request.requireMediaType(
                ["application/fhir+json", "application/json"], .invalidValue)
            return { store, bytes in
                try store.requireLevelThree()
                let message = try PrescriptionMessage.read(
                    JSONValue(body: bytes, .notWellFormed), at: route.endpoint, zone: store.zone)
                guard isOpen || own.contains(message.organisation) else {
                    if let id = message.prescription { store.noteWrite(about: "Task/\(id.taskID)") }
                    throw ServiceError(.accessDenied, needed + message.organisation)
                }
                let call = Call(
                    message: message, owner: request.owner, requestID: requestID,
                    recoveryHours: recoveryHours)
                guard let id = message.prescription else {
                    return try await NominatedDownload(call: call, store: store).response()
                }
                return try await process(call, id, store)
            }
        }
    }

    func response(for error: any Error) -> FacadeResponse {
        var response = Self.response(for: error)
        if response.status == 405 { response.headers["Allow"] = "POST" }
        return response
    }

    static func response(for cause: any Error) -> FacadeResponse {
        var error = ServiceError(cause, invalid: .invalidMessage)
        if (cause as? FHIRFailure)?.isStoreUnavailable == true || error.status == 503 {
            // A nominated download may have released some prescriptions by now.
            let advice = "Send it again with the same X-Request-ID"
            let text = error.diagnostics
            error = ServiceError(
                .serviceUnavailable, text.hasSuffix(advice) ? text : "\(text). \(advice)")
        }
        let system: String =
            switch error.code {
            case .cancellationNotFound, .cancellationInvalid: "medicationrequest-status-history"
            case .duplicatePrescriptionID, .failureToProcess, .missingSignature,
                .withAnotherDispenser, .prescriptionNotFound, .invalidStateTransition,
                .invalidLineTransition, .itemNotFound, .maxRepeatMismatch, .repeatCountMismatch,
                .amendMismatch, .invalidMessage, .patientDeceased:
                "EPS-IssueCode"
            default: "Spine-ErrorOrWarningCode"
            }
        return error.response(system: "https://fhir.nhs.uk/CodeSystem/" + system)
    }

    private func organisations(of grant: SMARTGrant) -> Set<String> {
        Set(
            grant.services.prescriptions.compactMap { role -> String? in
                switch (role, side) {
                case (.prescriber(let code), .prescribing), (.dispenser(let code), .dispensing):
                    code
                default: nil
                }
            })
    }
}
