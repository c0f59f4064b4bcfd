import AccessModel
import FHIRValidation
import JSON
import NHSRecords

extension LocatorAPI {
    var openAPI: JSONValue {
        let organisation = APIDescription.Parameter.header(
            "NHSD-End-User-Organisation-ODS", "The organisation for which the caller acts",
            .odsCode, isRequired: true)
        return APIDescription(
            title: "National Record Locator, \(side) API", manual: "docs/reference/nrl.md",
            parameters: [.requestID, .correlationID, organisation], invalid: .badRequest,
            operations: side == .producer ? reads + writes : reads
        ).document(of: self)
    }

    private static let id = APIDescription.Parameter.path(
        "id", "The pointer's id", .pattern("^[A-Za-z0-9.-]{1,64}$"))

    private var scopes: [String] { ["spine/nrl.\(side):ODS"] }

    private var filters: [APIDescription.Parameter] {
        func codes(_ codes: [String]) -> String {
            "Tokens `http://snomed.info/sct|CODE`, separated by commas. The codes are "
                + codes.joined(separator: ", ")
        }
        let common: [APIDescription.Parameter] = [
            .query("subject:identifier", "`\(NHSNumber.system)|NUMBER`", isRequired: true),
            .query("type", codes(Pointer.types)), .query("category", codes(Pointer.categories)),
        ]
        guard side == .consumer else { return common }
        return common + [
            .query(
                "custodian:identifier",
                "Tokens `https://fhir.nhs.uk/Id/ods-organization-code|ODS`, separated by commas"),
            .query("_summary", "Return only the total", .code(["count"])),
        ]
    }

    private var reads: [APIDescription.Operation] {
        let found = APIDescription.Response(
            200,
            "The pointers under the patient's current and former NHS numbers, the latest first. Warnings follow as outcomes",
            .bundle("searchset", of: .anyOf([Pointer.schema, .outcome])))
        let level: APIDescription.Errors = side == .producer ? [403: [.accessDeniedLevel]] : [:]
        let body = Schema.object(
            members: filters.map { ($0.name, $0.schema.described($0.text)) },
            required: filters.filter(\.isRequired).map(\.name))
        return [
            .init(
                id: "searchPointers", route: "GET /DocumentReference",
                summary: "Search for a patient's pointers", scopes: scopes, parameters: filters,
                responses: [found], errors: side == .producer ? level : [400: [.invalidParameter]]),
            .init(
                id: "searchPointersByPost", route: "POST /DocumentReference/_search",
                summary: "Search with the parameters in the body", scopes: scopes, body: body,
                responses: [found], errors: level),
            .init(
                id: "readPointer", route: "GET /DocumentReference/{id}", summary: "Read a pointer",
                scopes: scopes, parameters: [Self.id],
                responses: [.init(200, "The pointer", Pointer.schema)], errors: [404: [.notFound]]),
        ]
    }

    private var writes: [APIDescription.Operation] {
        let errors: APIDescription.Errors = [
            400: [.notWellFormed], 404: [.notFound], 422: [.unprocessable],
        ]
        let created = APIDescription.Response(
            201, "RESOURCE_CREATED or RESOURCE_SUPERSEDED", .outcome,
            headers: ["Location": "The new pointer's URL"])
        return [
            .init(
                id: "createPointer", route: "POST /DocumentReference",
                summary:
                    "Create a pointer under a current NHS number, and delete those that it replaces",
                scopes: scopes,
                body: Pointer.schema, responses: [created],
                errors: errors.merging([403: [.accessDeniedLevel]], uniquingKeysWith: +)),
            .init(
                id: "updatePointer", route: "PUT /DocumentReference/{id}",
                summary: "Update a pointer", scopes: scopes, parameters: [Self.id],
                body: Pointer.schema, responses: [.init(200, "RESOURCE_UPDATED", .outcome)],
                errors: errors),
            .init(
                id: "deletePointer", route: "DELETE /DocumentReference/{id}",
                summary: "Delete a pointer, if it exists", scopes: scopes, parameters: [Self.id],
                responses: [.init(200, "RESOURCE_REMOVED", .outcome)]),
        ]
    }
}
