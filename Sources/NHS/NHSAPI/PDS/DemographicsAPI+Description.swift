import JSON
import NHSRecords

extension DemographicsAPI {
    private typealias Operation = APIDescription.Operation

    var openAPI: JSONValue {
        APIDescription(
            title: "Personal Demographics Service", manual: "docs/reference/pds.md",
            parameters: [
                .requestID, .correlationID,
                .header("NHSD-Session-URID", "A worker's role. Not verified", .pattern("^[0-9]+$")),
            ],
            errors: [400: [.missingValue, .invalidValue, .additionalProperties]],
            invalid: .validationError,
            operations: [Self.searching, Self.creating, Self.reading, Self.updating, Self.relating]
        ).document(of: self)
    }

    private static let number = APIDescription.Parameter.path("id", "The NHS number", .nhsNumber)
    private static let version = ["ETag": "The patient's version, for If-Match"]
    private static let worker = "spine/pds.worker"
    private static let allModes = [worker, "spine/pds.application", "spine/pds.patient"]
    private static let itemErrors: [ServiceError.Code] = [
        .invalidUpdate, .unsupportedValue, .unsupportedCharacters, .tooFewValues, .tooManyValues,
    ]

    private static var searching: Operation {
        let dates = Schema.list(.pattern("^(eq|ge|le)?[0-9]{4}-[0-9]{2}-[0-9]{2}$"), 1...2)
        let wildcard = "It can have the wildcard * after two characters"
        return Operation(
            id: "searchPatients", route: "GET /Patient", summary: "Search for patients",
            scopes: [worker, "spine/pds.application"],
            parameters: [
                .query("family", "Needed unless the search is fuzzy. \(wildcard)"),
                .query("given", "The given names, in order. \(wildcard)", .list(.string, 1...5)),
                .query("birthdate", "A day, or a range with ge and le", dates, isRequired: true),
                .query("death-date", "A day, or a range with ge and le", dates),
                .query("gender", "The gender", .code(["male", "female", "other", "unknown"])),
                .query("address-postalcode", "The postcode. \(wildcard)"),
                .query("address-postcode", "Another name for address-postalcode"),
                .query("general-practitioner", "The ODS code of the patient's practice"),
                .query("email", "An email address"), .query("phone", "A telephone number"),
                .query("_fuzzy-match", "Also match similar names and former values", .boolean),
                .query("_exact-match", "Return only matches that score 1", .boolean),
                .query("_history", "Also match former values", .boolean),
                .query(
                    "_max-results", "More matches give TOO_MANY_MATCHES. An application gets 1",
                    .integer(1...PatientQuery.resultsMax)),
            ],
            responses: [
                .init(
                    200, "The matches, the best first",
                    .bundle("searchset", of: PatientSchemas.patient))
            ],
            errors: [
                200: [.tooManyMatches], 403: [.invalidValue],
                400: [.invalidSearchData, .unsupportedService, .unsupportedCharacters],
            ])
    }

    private static var creating: Operation {
        let headers = version.merging(["Location": "The new patient's URL"]) { first, _ in first }
        return Operation(
            id: "createPatient", route: "POST /Patient",
            summary: "Register a patient under a new NHS number, unless one matches",
            scopes: [worker], body: PatientSchemas.creation,
            responses: [.init(201, "The new patient", PatientSchemas.patient, headers: headers)],
            errors: [
                200: [.singleMatch, .multipleMatches], 400: itemErrors + [.invalidCreate],
                403: [.invalidMethod], 404: [.notFound, .invalidated],
            ])
    }

    private static var reading: Operation {
        Operation(
            id: "readPatient", route: "GET /Patient/{id}",
            summary: "Read a patient, or the record that supersedes this one", scopes: allModes,
            parameters: [number],
            responses: [.init(200, "The patient", PatientSchemas.patient, headers: version)],
            errors: [400: [.invalidResourceID], 404: [.notFound, .invalidated]])
    }

    private static var updating: Operation {
        Operation(
            id: "updatePatient", route: "PATCH /Patient/{id}", summary: "Update a patient",
            scopes: [worker, "spine/pds.patient"],
            parameters: [
                number, .header("If-Match", "The ETag of the last read", isRequired: true),
            ],
            body: PatientSchemas.patch, bodyTypes: ["application/json-patch+json"],
            responses: [.init(200, "The new version", PatientSchemas.patient, headers: version)],
            errors: [
                400: itemErrors + [.invalidResourceID, .unsupportedService],
                403: [.forbiddenUpdate, .invalidMethod], 404: [.notFound, .invalidated],
                409: [.versionMismatch], 412: [.preconditionFailed],
            ])
    }

    private static var relating: Operation {
        let people = Schema.bundle(
            "searchset", of: .anyOf([PatientSchemas.relatedPerson, .outcome]))
        return Operation(
            id: "readRelatedPeople", route: "GET /Patient/{id}/RelatedPerson",
            summary: "List a patient's related people", scopes: allModes, parameters: [number],
            responses: [.init(200, "The related people", people, headers: version)],
            errors: [400: [.invalidResourceID, .tooManyMatches], 404: [.notFound, .invalidated]])
    }
}
