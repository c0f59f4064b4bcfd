import AccessModel
import FHIRValidation
import JSON
import NHSRecords

extension SummaryAPI {
    var openAPI: JSONValue {
        let parameters: [APIDescription.Parameter] = [
            .header("X-Request-ID", "Unique to the request. Keep it when you retry", .uuid),
            .correlationID,
            .header("NHSD-Session-URID", "The user's role profile", .pattern("^[0-9]+$")),
        ]
        return APIDescription(
            title: "Summary Care Record", manual: "docs/reference/scr.md", parameters: parameters,
            errors: [400: [.invalidValue, .missingValue], 503: [.unableToCallService]],
            invalid: .badRequest, operations: Self.reads + Self.writes
        ).document(of: self)
    }

    private static var reads: [APIDescription.Operation] {
        let patient = "`\(NHSNumber.system)|NUMBER`"
        let errors: APIDescription.Errors = [400: [.invalidParameter]]
        let latest = APIDescription.Operation(
            id: "get-scr-id", route: "GET /DocumentReference",
            summary: "Get the latest summary's UUID and the permission", scopes: scopes(readers),
            parameters: [.query("patient", patient, isRequired: true)]
                + SummaryQuery.fixed.map { .query($0.name, "It has no effect", .code([$0.value])) },
            responses: [
                .init(
                    200,
                    "A DocumentReference and a Patient, or neither. Warnings follow as outcomes",
                    .bundle(
                        "searchset",
                        of: .anyOf([.resource("DocumentReference"), .resource("Patient"), .outcome])
                    ))
            ], errors: errors)
        let read = APIDescription.Operation(
            id: "get-scr", route: "GET /Bundle", summary: "Read the latest summary",
            scopes: scopes(readers),
            parameters: [
                .query(
                    "composition.identifier", "The latest summary's UUID", .uuid, isRequired: true),
                .query("composition.subject:Patient.identifier", patient, isRequired: true),
            ],
            responses: [
                .init(
                    200,
                    "The entries as they were uploaded, with those of merged records, or none if the UUID is not the latest",
                    .bundle(
                        "searchset",
                        of: .object(["resourceType": .string], required: ["resourceType"])))
            ], errors: errors)
        return [latest, read]
    }

    private static var writes: [APIDescription.Operation] {
        func post(
            _ id: String, _ path: String, _ summary: String, _ roles: [ServiceGrant.SummaryRole],
            _ body: Schema, parameters: [APIDescription.Parameter] = [],
            errors: [ServiceError.Code] = []
        ) -> APIDescription.Operation {
            let malformed: [ServiceError.Code] = [
                .notWellFormed, .tooFewValues, .tooManyValues, .unsupportedCharacters,
            ]
            return APIDescription.Operation(
                id: id, route: "POST \(path)", summary: summary, scopes: scopes(roles),
                parameters: parameters, body: body,
                responses: [.init(201, "It is stored", .outcome)],
                errors: [400: malformed + errors, 504: [.serviceUnavailable]])
        }
        return [
            post(
                "upload-scr", "/Bundle", "Replace the latest summary, under the current NHS number",
                uploaders, Summary.schema, parameters: [.confirmation],
                errors: [.versionMismatch]),
            post(
                "acs", "/$setPermission", "Set the patient's permission, for all their NHS numbers",
                permissionSetters,
                SummaryPermission.schema),
            post("alert", "/AuditEvent", "Send a privacy alert", alerters, PrivacyAlert.schema),
        ]
    }
}
