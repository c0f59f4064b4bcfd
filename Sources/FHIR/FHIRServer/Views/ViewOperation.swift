import FHIRDatabase
import JSON

/// The part of an operation of SQL on FHIR that this server supports. Requests are checked against it, and the
/// CapabilityStatement contains it (SQL on FHIR 3.0, "Declaring partial operation support").
struct ViewOperation: Sendable {
    struct Parameter: Sendable {
        let name: String
        /// nil if it has parts.
        let type: String?
        let min: Int
        let max: String
        let parts: [Parameter]

        init(
            _ name: String, _ type: String?, min: Int = 0, max: String = "1",
            parts: [Parameter] = []
        ) {
            (self.name, self.type, self.min, self.max, self.parts) = (name, type, min, max, parts)
        }

        fileprivate func described(use: String) -> JSONValue {
            var entry = JSONObject([
                "name": .string(name), "use": .string(use), "min": .number("\(min)"),
                "max": .string(max),
            ])
            entry["type"] = type.map(JSONValue.string)
            if !parts.isEmpty { entry["part"] = .array(parts.map { $0.described(use: use) }) }
            return .object(entry)
        }
    }

    static let subject: [Parameter] = [
        .init("subjectCanonical", "canonical"), .init("subjectReference", "Reference"),
        .init("subjectResource", "Resource"),
    ]
    static let subjectParts: [Parameter] = [.init("name", "string")] + subject
    private static let shared: [Parameter] = [
        .init("_format", "code"), .init("header", "boolean"),
        .init("patient", "Reference", max: "*"), .init("group", "Reference"),
        .init("_since", "instant"), .init("removals", "boolean"),
    ]

    static let run = ViewOperation(
        code: "sql-run", name: "SQLRun",
        inputs: subject + [.init("resource", "Resource", max: "*"), .init("_limit", "integer")]
            + shared,
        outputs: [.init("return", "Binary", min: 1)])
    static let export = ViewOperation(
        code: "sql-export", name: "SQLExport",
        inputs: [
            .init(
                "subject", nil, min: 1, max: "\(FHIRService.exportedViewsMax)", parts: subjectParts),
            .init("clientTrackingId", "string"),
        ] + shared,
        outputs: [
            .init("exportId", "string", min: 1), .init("clientTrackingId", "string"),
            .init("status", "code", min: 1), .init("location", "uri", min: 1),
            .init("cancelUrl", "uri"), .init("_format", "code"),
            .init("exportStartTime", "instant"),
            .init("exportEndTime", "instant"), .init("exportDuration", "integer"),
            .init(
                "output", nil, max: "*",
                parts: [.init("name", "string", min: 1), .init("location", "uri", min: 1)]),
        ])
    static let all: [ViewOperation] = [run, export]

    private static let documentation: String =
        "The subject is a ViewDefinition, or a Library that holds one; SQL is not run. "
        + "The formats are ndjson, csv and json, without a Binary envelope."

    let code: String
    let name: String
    let inputs: [Parameter]
    let outputs: [Parameter]

    /// For `CapabilityStatement.rest.operation`. The specification writes the name with its `$`.
    var entry: JSONValue {
        [
            "name": .string("$" + code), "definition": .string("#" + code),
            "documentation": .string(Self.documentation),
        ]
    }

    var definition: JSONValue {
        [
            "resourceType": "OperationDefinition", "id": .string(code),
            "name": .string(name + "Supported"), "status": "active", "kind": "operation",
            "description": .string(Self.documentation), "code": .string(code),
            "base": .string("http://hl7.org/fhir/uv/sql-on-fhir/OperationDefinition/" + name),
            "system": true, "type": false, "instance": false,
            "parameter": .array(
                inputs.map { $0.described(use: "in") } + outputs.map { $0.described(use: "out") }),
        ]
    }
}

extension OperationCall {
    /// Refuses any other parameter, with the code and expression of the specification's tables of errors.
    func allow(only supported: [ViewOperation.Parameter]) throws(FHIRFailure) {
        let names = Set(supported.map(\.name))
        do { try allow(only: names) } catch {
            var failure: FHIRFailure = error
            failure.expression = parameters.first { !names.contains($0.name) }?.name
            // These cannot apply to a view, or to an export, on any server.
            if ["parameters", "context", "_limit"].contains(failure.expression) {
                failure.code = .invalid
            }
            throw failure
        }
        for item in request.query where ["subjectResource", "resource"].contains(item.name) {
            throw FHIRFailure(
                400, .invalid, "\(item.name) takes a resource, so send it in the body of a POST",
                expression: item.name)
        }
    }
}
