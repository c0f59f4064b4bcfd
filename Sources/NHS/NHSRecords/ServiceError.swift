import JSON

/// An error as the NHS's APIs report it: an HTTP status and a code of `Spine-ErrorOrWarningCode`.
///
/// Its diagnostics can quote the request, so they are never logged.
package struct ServiceError: Error, Equatable, Sendable {
    package enum Code: String, Sendable {
        case accessDenied = "ACCESS_DENIED"
        case accessDeniedLevel = "ACCESS_DENIED_LEVEL"
        case additionalProperties = "ADDITIONAL_PROPERTIES"
        case badRequest = "BAD_REQUEST"
        case forbiddenUpdate = "FORBIDDEN_UPDATE"
        /// This server's own code.
        case held = "HELD_AFTER_RECOVERY"
        case internalError = "INTERNAL_SERVER_ERROR"
        case invalidCreate = "INVALID_CREATE"
        case invalidMethod = "INVALID_METHOD"
        case invalidParameter = "INVALID_PARAMETER"
        case invalidResourceID = "INVALID_RESOURCE_ID"
        case invalidSearchData = "INVALID_SEARCH_DATA"
        case invalidUpdate = "INVALID_UPDATE"
        case invalidValue = "INVALID_VALUE"
        case invalidated = "INVALIDATED_RESOURCE"
        case missingValue = "MISSING_VALUE"
        case multipleMatches = "MULTIPLE_MATCHES"
        case notFound = "RESOURCE_NOT_FOUND"
        case notWellFormed = "MESSAGE_NOT_WELL_FORMED"
        case preconditionFailed = "PRECONDITION_FAILED"
        case serviceUnavailable = "SERVICE_UNAVAILABLE"
        case singleMatch = "SINGLE_MATCH"
        case tooFewValues = "TOO_FEW_VALUES_SUBMITTED"
        case tooManyMatches = "TOO_MANY_MATCHES"
        case tooManyRequests = "TOO_MANY_REQUESTS"
        case tooManyValues = "TOO_MANY_VALUES_SUBMITTED"
        case unableToCallService = "UNABLE_TO_CALL_SERVICE"
        case unprocessable = "UNPROCESSABLE_ENTITY"
        case unsupportedCharacters = "UNSUPPORTED_CHARACTERS_IN_FIELD"
        case unsupportedService = "UNSUPPORTED_SERVICE"
        case unsupportedValue = "UNSUPPORTED_VALUE"
        case validationError = "VALIDATION_ERROR"
        case versionMismatch = "RESOURCE_VERSION_MISMATCH"

        // Of the Electronic Prescription Service.
        case amendMismatch = "DISPENSE_AMEND_IDENTIFIER_MISMATCH"
        case cancellationInvalid = "R-5000"
        case cancellationNotFound = "R-0008"
        case claimPeriod = "CLAIM_AMEND_PERIOD_ISSUE"
        case duplicatePrescriptionID = "DUPLICATE_PRESCRIPTION_ID"
        case failureToProcess = "FAILURE_TO_PROCESS_MESSAGE"
        case invalidLineTransition = "PRESCRIPTION_INVALID_LINE_STATE_TRANSITION"
        case invalidMessage = "INVALID_MESSAGE"
        case invalidStateTransition = "INVALID_STATE_TRANSITION"
        case itemNotFound = "ITEM_NOT_FOUND"
        case maxRepeatMismatch = "MAX_REPEAT_MISMATCH"
        case missingSignature = "MISSING_DIGITAL_SIGNATURE"
        case patientDeceased = "PATIENT_DECEASED"
        case prescriptionCancelled = "PRESCRIPTION_CANCELLED"
        case prescriptionDispensed = "PRESCRIPTION_DISPENSED"
        case prescriptionExpired = "PRESCRIPTION_EXPIRED"
        case prescriptionNotFound = "PRESCRIPTION_NOT_FOUND"
        case repeatCountMismatch = "MISMATCH_AUTHORISED_REPEAT_COUNTS"
        case withAnotherDispenser = "PRESCRIPTION_WITH_ANOTHER_DISPENSER"
    }

    package var status: Int
    package var code: Code
    package var diagnostics: String
    /// The pharmacy that has the prescription. The text leaves it out, because only some callers may know it.
    package var pharmacy: OrganisationCode?
    /// `diagnostics` already tells the caller to repeat the request.
    package var advisesRepetition: Bool = false

    /// - Parameter status: nil for the code's usual one.
    package init(_ code: Code, _ diagnostics: String, status: Int? = nil) {
        self.status = status ?? code.details.status
        self.code = code
        self.diagnostics = diagnostics
    }

    /// Ends the refusal of a change that no PDS role allows.
    package static let administratorRight = "at the FHIR base with the scope system/Patient.u"

    package static let reusedRequestID = ServiceError(
        .invalidValue, "The header X-Request-ID was already used for a different request")

    /// - Parameter system: the URL under which the API publishes the codes.
    package func operationOutcome(system: String) -> JSONValue {
        let coding: JSONValue = [
            "system": .string(system), "version": "1", "code": .string(code.rawValue),
            "display": .string(code.details.display),
        ]
        let issue: JSONValue = [
            "severity": code == .tooManyMatches ? "information" : "error",
            "code": .string(code.details.issueType), "details": ["coding": [coding]],
            "diagnostics": .string(diagnostics),
        ]
        return ["resourceType": "OperationOutcome", "issue": [issue]]
    }
}

extension ServiceError.Code {
    fileprivate var details: (status: Int, issueType: String, display: String) {
        switch self {
        case .accessDenied: (403, "forbidden", "Access denied")
        case .accessDeniedLevel: (403, "forbidden", "Higher level permissions are needed")
        case .additionalProperties: (400, "value", "Additional properties are not allowed")
        case .badRequest: (400, "invalid", "Bad request")
        case .forbiddenUpdate: (403, "forbidden", "Update is forbidden")
        case .held: (409, "lock-error", "The record is held after a recovery")
        case .internalError: (500, "exception", "Internal server error")
        case .invalidCreate: (400, "value", "Patient create data is invalid")
        case .invalidMethod: (403, "structure", "The access mode does not allow this method")
        case .invalidParameter: (400, "invalid", "Invalid search parameter")
        case .invalidResourceID: (400, "value", "Resource Id is invalid")
        case .invalidSearchData: (400, "value", "Search data is invalid")
        case .invalidUpdate: (400, "structure", "Update is invalid")
        case .invalidValue: (400, "value", "Provided value is invalid")
        case .invalidated: (404, "not-found", "Resource has been invalidated")
        case .missingValue: (400, "required", "Required value is missing")
        case .multipleMatches: (200, "structure", "Multiple matches found")
        case .notFound: (404, "not-found", "Resource not found")
        case .notWellFormed: (400, "invalid", "Message not well formed")
        case .preconditionFailed: (412, "structure", "Required condition was not fulfilled")
        case .serviceUnavailable: (503, "timeout", "Service unavailable")
        case .singleMatch: (200, "structure", "Single match found")
        case .tooFewValues: (400, "value", "Too few values submitted")
        case .tooManyMatches: (200, "multiple-matches", "Too many matches")
        case .tooManyRequests: (429, "throttled", "Too many requests")
        case .tooManyValues: (400, "value", "Too many values submitted")
        case .unableToCallService: (408, "timeout", "Unable to call service")
        case .unprocessable: (422, "business-rule", "Unprocessable entity")
        case .unsupportedCharacters: (400, "value", "Unsupported characters in field")
        case .unsupportedService: (400, "processing", "Unsupported service")
        case .unsupportedValue: (400, "value", "Provided value is unsupported")
        case .validationError: (400, "invalid", "Validation error")
        case .versionMismatch: (409, "conflict", "Resource version mismatch")
        case .amendMismatch: (400, "business-rule", "Replacement target does not match")
        case .cancellationInvalid:
            (400, "processing", "Unable to process message. Information missing or invalid")
        case .cancellationNotFound: (400, "not-found", "Prescription/item not found")
        case .duplicatePrescriptionID: (400, "duplicate", "Duplicate prescription ID exists")
        case .failureToProcess: (400, "processing", "Unable to process message")
        case .invalidLineTransition: (400, "business-rule", "Invalid state transition for item")
        case .invalidMessage: (400, "structure", "Invalid message")
        case .invalidStateTransition: (400, "business-rule", "Invalid state transition")
        case .itemNotFound: (400, "not-found", "Item not found")
        case .maxRepeatMismatch: (400, "business-rule", "Mismatch in repeat counts")
        case .missingSignature: (400, "business-rule", "Digital signature not found")
        case .patientDeceased: (400, "business-rule", "Patient is recorded as dead")
        case .claimPeriod:
            (400, "business-rule", "Claim amendment is not permitted outside of the claim period")
        case .prescriptionCancelled: (400, "business-rule", "Prescription has been cancelled")
        case .prescriptionDispensed: (400, "business-rule", "Prescription has been dispensed")
        case .prescriptionExpired: (400, "business-rule", "Prescription has expired")
        case .prescriptionNotFound: (400, "not-found", "Prescription not found")
        case .repeatCountMismatch: (400, "business-rule", "Mismatch in repeat counts")
        case .withAnotherDispenser: (400, "business-rule", "Prescription is with another dispenser")
        }
    }
}
