import JSON
import NHSRecords

extension TrackerAPI {
    var openAPI: JSONValue {
        let (scopes, found) = (["spine/eps.tracker"], PrescriptionSchemas.tracked)
        let search = APIDescription.Operation(
            id: "searchPrescriptions", route: "GET /RequestGroup",
            summary: "List the issues of a patient's prescriptions, or of one prescription",
            scopes: scopes,
            parameters: [
                .query(
                    "nhsNumber", "A current or former number. Give this or prescriptionId",
                    .nhsNumber),
                .query("prescriptionId", "Give this or nhsNumber", PrescriptionSchemas.id),
                .query("page", "From the next link of a search by nhsNumber"),
            ], responses: [.init(200, "The most recently changed come first", found)])
        let read = APIDescription.Operation(
            id: "readPrescription", route: "GET /RequestGroup/{prescriptionId}",
            summary: "Read one issue with its items, what was dispensed, and its history",
            scopes: scopes,
            parameters: [
                .path("prescriptionId", "The short-form ID", PrescriptionSchemas.id),
                .query("issueNumber", "From 1. The default is the current issue", .integer),
            ],
            responses: [
                .init(
                    200,
                    "The issue. A restricted patient's has no address and no organisations without spine/restricted",
                    found)
            ], errors: [404: [.notFound]])
        return APIDescription(
            title: "Clinical prescription tracker", manual: "docs/reference/eps.md",
            errors: [400: [.missingValue]], invalid: .invalidValue,
            codeOfStatus: { TrackerElements.error($0)?.code },
            operations: [search, read]
        ).document(of: self)
    }
}
