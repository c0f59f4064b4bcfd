import FHIRServer
import JSON
import NHSRecords

extension APIDescription {
    /// The value of `FHIRFacade.openAPI`. Two extensions hold what OpenAPI has no field for: an operation's
    /// `x-scopes`, and a response's `x-error-codes`.
    func document(of facade: some FHIRFacade) -> JSONValue {
        var schemas: [String: JSONValue] = [:]
        var paths = JSONObject()
        for operation in operations {
            let method = operation.route.prefix { $0 != " " }
            let path = String(operation.route.dropFirst(method.count + 1))
            let json = json(of: operation, contentType: facade.contentType) { schema in
                schemas.merge(schema.components) { first, _ in first }
                return schema.json
            }
            paths[path] = (paths[path] ?? [:]).with(method.lowercased(), json)
        }
        let about =
            "An independent implementation, which NHS England does not endorse. "
            + "Its rules and limits are in \(manual). Without credentials, `GET /_ping` gives the version"
            + (facade.capabilities == nil ? "." : ", and `GET /metadata` the CapabilityStatement.")
        let info: JSONValue = ["title": .string(title), "description": .string(about)]
        let bearer: JSONValue = [
            "type": "http", "scheme": "bearer",
            "description": "A JWT or a login token. Not needed while authentication is off",
        ]
        let components: JSONValue = [
            "securitySchemes": ["bearer": bearer], "schemas": Self.sorted(schemas),
        ]
        return [
            "openapi": "3.0.3", "info": info, "security": [["bearer": []]],
            "paths": .object(paths), "components": components,
        ]
    }

    /// - Parameter use: adds a schema's components to the document, and returns its JSON.
    private func json(of operation: Operation, contentType: String, use: (Schema) -> JSONValue)
        -> JSONValue
    {
        let scopes = operation.scopes.map { "`\($0)`" }.joined(separator: " or ")
        var json = JSONObject([
            "operationId": .string(operation.id), "summary": .string(operation.summary),
            "description": .string(
                operation.scopes == ["*"]
                    ? "Needs only authentication." : "Needs the scope or role \(scopes)."),
            "x-scopes": .array(operation.scopes.map(JSONValue.string)),
        ])
        json["parameters"] = .array(
            (operation.parameters + parameters).map {
                [
                    "name": .string($0.name), "in": .string($0.place),
                    "description": .string($0.text), "required": .bool($0.isRequired),
                    "schema": use($0.schema),
                ]
            })
        if let body = operation.body {
            json["requestBody"] = [
                "required": true, "content": Self.content(use(body), types: operation.bodyTypes),
            ]
        }
        let errors = allErrors(of: operation)
        var responses: [String: JSONValue] = [:]
        for status in Set(errors.keys).union(operation.responses.map(\.status)) {
            let codes = Set(errors[status, default: []].map { codeOfStatus(status) ?? $0.rawValue })
                .sorted()
            var forms = operation.responses.filter { $0.status == status }
            if !codes.isEmpty {
                let headers = [408, 429, 503].contains(status) ? ["Retry-After": "Seconds"] : [:]
                let text = "An OperationOutcome with " + codes.joined(separator: ", ")
                forms.append(
                    Response(
                        status, errorBody == nil ? text : "An error", errorBody ?? .outcome,
                        headers: headers))
            }
            var headers: [String: JSONValue] = [:]
            for (name, text) in forms.flatMap(\.headers) {
                headers[name] = ["description": .string(text), "schema": Schema.string.json]
            }
            let response: JSONValue = [
                "description": .string(forms.map(\.text).joined(separator: ". Or: ")),
                "content": Self.content(
                    use(.anyOf(forms.map(\.schema))),
                    types: [forms.first?.contentType ?? contentType]),
            ]
            responses["\(status)"] =
                response
                .with("headers", headers.isEmpty ? nil : Self.sorted(headers))
                .with("content", status == 204 ? nil : response["content"])
                .with("x-error-codes", items: errorBody == nil ? codes.map(JSONValue.string) : [])
        }
        json["responses"] = Self.sorted(responses)
        return .object(json)
    }

    /// With those that `ServiceError(_:invalid:)` makes of the server's own failures.
    private func allErrors(of operation: Operation) -> Errors {
        var all: Errors = [
            400: [invalid], 401: [.accessDenied], 403: [.accessDenied], 408: [.unableToCallService],
            409: [.held], 429: [.tooManyRequests], 500: [.internalError],
            503: [.serviceUnavailable],
        ]
        if operation.body != nil { (all[413], all[415]) = ([invalid], [invalid]) }
        return all.merging(errors, uniquingKeysWith: +)
            .merging(operation.errors, uniquingKeysWith: +)
    }

    private static func content(_ schema: JSONValue, types: [String]) -> JSONValue {
        .object(JSONObject(types.map { JSONObject.Member($0, ["schema": schema]) }))
    }

    private static func sorted(_ members: [String: JSONValue]) -> JSONValue {
        .object(JSONObject(members.sorted { $0.key < $1.key }.map { .init($0.key, $0.value) }))
    }
}
