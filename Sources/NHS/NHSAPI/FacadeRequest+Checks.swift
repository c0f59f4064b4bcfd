import AccessModel
import FHIRDatabase
import FHIRServer
import JSON
import NHSRecords
import NHSStore

extension FacadeRequest {
    /// `X-Request-ID` in lower case.
    func requestID(missing: ServiceError.Code, invalid: ServiceError.Code) throws(ServiceError)
        -> String
    {
        guard let text = header("X-Request-ID") else {
            throw ServiceError(missing, "The header X-Request-ID must be supplied, with a UUID")
        }
        guard text.isUUID else {
            throw ServiceError(
                invalid, "Invalid value - \(quoted(text)) in header X-Request-ID. It must be a UUID"
            )
        }
        // This bit is set in digits and hyphens, and it puts a letter in lower case.
        return String(unsafeUninitializedCapacity: text.utf8.count) { bytes in
            let count: Int = bytes.initialize(fromContentsOf: text.utf8)
            for at in 0..<count { bytes[at] |= 0x20 }
            return count
        }
    }

    /// The reason for which the caller confirms the patient, whatever PDS says; nil if the caller does not.
    func confirmation() throws(ServiceError) -> String? {
        guard let reason = header(PatientDoubt.header) else { return nil }
        guard reason.utf8.count <= 200, reason.count(where: \.isLetter) >= 2 else {
            throw ServiceError(
                .invalidValue,
                "The header \(PatientDoubt.header) must state the reason, in 2 letters to 200 bytes"
            )
        }
        return reason
    }

    func requireNoQuery(_ code: ServiceError.Code) throws(ServiceError) {
        guard let name = query.first?.name else { return }
        throw ServiceError(code, "This request takes no parameters, but has \(quoted(name))")
    }

    func requireMediaType(_ types: [String], _ code: ServiceError.Code) throws(ServiceError) {
        guard mediaType.map(types.contains) == true else {
            throw ServiceError(
                code, "The header Content-Type must be \(types.joined(separator: " or ")), in UTF-8"
            )
        }
    }

    /// Identifies the caller, so that one client's request IDs mean nothing to another. One actor can act for many
    /// patients.
    var owner: String { "\(grant.patient ?? "") \(actor ?? "")" }
}

extension JSONValue {
    init(body: FacadeBody, _ code: ServiceError.Code) throws(ServiceError) {
        do {
            self = try body.json()
        } catch {
            throw ServiceError(code, "The body is not JSON: \(error)")
        }
    }
}

extension ServiceError {
    static let contended = ServiceError(
        .serviceUnavailable,
        "Not done: other writes changed the records \(ResourceStore.attemptsMax) times in a row. Try again"
    )

    /// Any error of a request in an API's terms.
    ///
    /// - Parameter invalid: the API's code for a request that the FHIR layer rejects.
    init(_ error: any Error, invalid: Code) {
        guard error is FHIRFailure || error is RecordServiceError else {
            self = error as? ServiceError ?? ServiceError(.internalError, "\(error)")
            return
        }
        let failure = FHIRFailure(wrapping: error)
        switch failure.status {
        case _ where failure.isContended: self = .contended
        case _ where failure.code == .lockError: self.init(.held, failure.diagnostics)
        case 401, 403: self.init(.accessDenied, failure.diagnostics, status: failure.status)
        case 408: self.init(.unableToCallService, failure.diagnostics)
        case 429: self.init(.tooManyRequests, failure.diagnostics)
        case 400, 422: self.init(invalid, failure.diagnostics)
        case ..<500: self.init(invalid, failure.diagnostics, status: failure.status)
        case 500: self.init(.internalError, failure.diagnostics)
        case 504:
            self.init(
                .serviceUnavailable,
                "The request timed out, and may or may not have been applied. Send it again with the same X-Request-ID"
            )
            advisesRepetition = true
        case _ where failure.cause == .memory,
            _ where failure.diagnostics.contains(RecordServiceError.overloadReason):
            self.init(.serviceUnavailable, failure.diagnostics)
        default:
            self.init(
                failure.isStoreUnavailable ? .unableToCallService : .serviceUnavailable,
                failure.diagnostics)
        }
    }

    func response(system: String) -> FacadeResponse {
        FacadeResponse(
            status, operationOutcome(system: system),
            headers: status == 408 || status == 503 ? ["Retry-After": "1"] : [:])
    }
}
