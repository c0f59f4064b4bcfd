import JSON
import NHSRecords

extension NumberBlocksAPI {
    var openAPI: JSONValue {
        let name = Schema.pattern("^[0-9]{10}-[0-9]{10}$")
        let block = Schema.object(
            [
                "block": name, "status": .code(["active", "exhausted", "retired", "restored"]),
                "remaining": Schema.integer.described("An estimate"), "next": .nhsNumber,
            ], required: ["block", "status", "remaining"])
        let blocks = Schema.object(["blocks": .list(block)], required: ["blocks"]).named("Blocks")
        let all = [APIDescription.Response(200, "All blocks, in the order of assignment", blocks)]
        let named = [APIDescription.Parameter.path("block", "The first and last number", name)]
        let scopes = ["system/Patient.cu"]
        return APIDescription(
            title: "Blocks of NHS numbers for PDS", manual: "docs/reference/pds.md",
            parameters: [.correlationID], errors: [400: [.additionalProperties, .invalidValue]],
            invalid: .validationError,
            operations: [
                .init(
                    id: "listBlocks", route: "GET /", summary: "List the blocks", scopes: scopes,
                    responses: all),
                .init(
                    id: "addBlock", route: "PUT /{block}",
                    summary: "Assign a block that overlaps no other", scopes: scopes,
                    parameters: named, responses: all,
                    errors: [400: [.tooManyValues], 409: [.invalidValue]]),
                .init(
                    id: "retireBlock", route: "DELETE /{block}",
                    summary: "Stop issuing a block's numbers", scopes: scopes, parameters: named,
                    responses: all, errors: [404: [.notFound]]),
            ]
        ).document(of: self)
    }
}
