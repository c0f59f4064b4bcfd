import JSON
import NHSRecords

extension PrescriptionsAPI {
    var openAPI: JSONValue {
        APIDescription(
            title: "Electronic Prescription Service, \(side) API", manual: "docs/reference/eps.md",
            errors: [400: [.missingValue, .invalidValue, .notWellFormed, .failureToProcess]],
            invalid: .invalidMessage,
            operations: side == .prescribing ? [Self.prescribing] : Self.dispensing
        ).document(of: self)
    }

    private static var prescribing: APIDescription.Operation {
        let cancellation = PrescriptionSchemas.cancellation
        let codes: [ServiceError.Code] = [
            .duplicatePrescriptionID, .missingSignature, .tooFewValues, .tooManyValues,
            .cancellationNotFound, .cancellationInvalid, .patientDeceased, .invalidated,
        ]
        return .init(
            id: "prescribe", route: "POST /$process-message",
            summary: "Order a prescription, or cancel one of its items",
            scopes: ["spine/eps.prescriber:ODS"], body: PrescriptionSchemas.prescribing,
            responses: [
                .init(200, "The order is stored", .outcome),
                .init(200, "The item is cancelled", cancellation),
                .init(400, "The item is not cancelled, or only marked for that", cancellation),
            ], errors: [400: codes])
    }

    private static var dispensing: [APIDescription.Operation] {
        let scopes = ["spine/eps.dispenser:ODS"]
        let done = [APIDescription.Response(200, "The message is applied", .outcome)]
        let state: [ServiceError.Code] = [
            .prescriptionNotFound, .withAnotherDispenser, .invalidStateTransition,
        ]
        let items: [ServiceError.Code] = [.itemNotFound, .amendMismatch, .repeatCountMismatch]
        return [
            .init(
                id: "release", route: "POST /Task/$release",
                summary:
                    "Download a prescription by ID, or up to \(NominatedDownload.prescriptionsMax) nominated ones",
                scopes: scopes, body: PrescriptionSchemas.release,
                responses: [
                    .init(
                        200,
                        "The prescriptions. A restricted patient's are redacted without spine/restricted",
                        PrescriptionSchemas.released)
                ],
                errors: [
                    400: state + [.notFound, .patientDeceased, .invalidated],
                    409: [.versionMismatch],
                ]),
            .init(
                id: "dispense", route: "POST /$process-message",
                summary: "Report what was dispensed, or amend the latest report", scopes: scopes,
                body: PrescriptionSchemas.notification, responses: done,
                errors: [
                    400: state + items + [.invalidLineTransition, .tooFewValues, .tooManyValues]
                ]),
            .init(
                id: "returnOrWithdraw", route: "POST /Task",
                summary: "Return a prescription, or withdraw the latest dispense notification",
                scopes: scopes, body: PrescriptionSchemas.task, responses: done,
                errors: [400: state + [.amendMismatch, .maxRepeatMismatch]]),
            .init(
                id: "claim", route: "POST /Claim", summary: "Claim, or amend the latest claim",
                scopes: scopes, body: PrescriptionSchemas.claim, responses: done,
                errors: [400: state + items]),
        ]
    }
}
