import AccessModel
import FHIRCore
import FHIRDatabase
import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore
import Threading

/// An operation (R4 "Extended Operations"). Routing and the CapabilityStatement both use the list `all`.
struct FHIROperation: Sendable {
    enum Level: Sendable { case system, type, instance, version }

    var name: String
    /// nil for every type.
    var types: [String]?
    var levels: Set<Level>
    var methods: [FHIRRequest.Method] = [.get, .post]
    /// The canonical URL of its OperationDefinition.
    var definition: String
    /// A transaction cannot make such an operation atomic with its other entries.
    var changesState = false
    var run: @Sendable (FHIRService, OperationCall) async throws -> FHIRAnswer

    func applies(type: String?, id: String?, version: String?) -> Bool {
        levels.contains(
            version != nil ? .version : id != nil ? .instance : type != nil ? .type : .system)
            && type.map { types?.contains($0) ?? true } ?? true
    }

    static let r4 = "http://hl7.org/fhir/OperationDefinition/"

    static let all = core + terminology + merges + exports + views + [content]

    private static let core: [FHIROperation] = [
        .init(
            name: "validate", levels: [.system, .type, .instance],
            definition: r4 + "Resource-validate"
        ) {
            try await $0.validateOperation($1)
        },
        .init(
            name: "everything", types: ["Patient"], levels: [.type, .instance],
            definition: r4 + "Patient-everything"
        ) {
            try await $0.everything($1)
        },
        .init(
            name: "everything", types: ["Encounter"], levels: [.instance],
            definition: r4 + "Encounter-everything"
        ) {
            try await $0.everything($1)
        },
        .init(
            name: "everything", types: ["Group"], levels: [.instance],
            definition: r4 + "Group-everything"
        ) {
            try await $0.everything($1)
        },
        .init(
            name: "lastn", types: ["Observation"], levels: [.type],
            definition: r4 + "Observation-lastn"
        ) {
            try await $0.lastN($1)
        },
        .init(
            name: "match", types: ["Patient"], levels: [.type], methods: [.post],
            definition: r4 + "Patient-match"
        ) {
            try await $0.match($1)
        },
        .init(
            name: "document", types: ["Composition"], levels: [.instance],
            definition: r4 + "Composition-document"
        ) {
            try await $0.document($1)
        },
        .init(
            name: "meta", levels: [.system, .type, .instance, .version],
            definition: r4 + "Resource-meta"
        ) {
            try await $0.meta($1)
        },
        .init(
            name: "meta-add", levels: [.instance], methods: [.post],
            definition: r4 + "Resource-meta-add", changesState: true
        ) {
            try await $0.changeMeta($1, adding: true)
        },
        .init(
            name: "meta-delete", levels: [.instance], methods: [.post],
            definition: r4 + "Resource-meta-delete", changesState: true
        ) {
            try await $0.changeMeta($1, adding: false)
        },
        .init(
            name: "status", types: ["Subscription"], levels: [.type, .instance],
            definition: ChangeTopic.guide + "OperationDefinition/backport-subscription-status"
        ) {
            try await $0.subscriptionStatus($1)
        },
        .init(
            name: "log", types: ["AuditEvent"], levels: [.type],
            definition: "urn:spine:operation:log"
        ) {
            try await $0.auditLog($1)
        },
        .init(
            name: "reindex", levels: [.system], definition: "urn:spine:operation:reindex",
            changesState: true
        ) {
            try await $0.reindex($1)
        },
        .init(
            name: "expunge", levels: [.instance], methods: [.post],
            definition: "urn:spine:operation:expunge", changesState: true
        ) {
            try await $0.expunge($1)
        },
        .init(
            name: "unprotect", types: ["Binary"], levels: [.instance], methods: [.post],
            definition: "urn:spine:operation:unprotect", changesState: true
        ) {
            try $1.allow(only: [])
            try await $0.db.unprotect(binary: $1.id ?? "")
            return FHIRAnswer(status: 200, body: ["resourceType": "Parameters"])
        },
    ]
}

/// One invocation, with its parameters from the URL (as strings) and from a Parameters body.
struct OperationCall: Sendable {
    var request: FHIRRequest
    var name: String
    var type: String?
    var id: String?
    var version: String?
    var parameters: [(name: String, value: JSONValue)]

    /// A body that is not a Parameters resource is the parameter `resource`.
    init(_ request: FHIRRequest) throws(FHIRFailure) {
        guard case .operation(let name, let type, let id, let version) = request.route else {
            preconditionFailure("\(request.route) is not an operation")
        }
        (self.request, self.name, self.type, self.id, self.version) = (
            request, name, type, id, version
        )
        parameters = request.query.filter { !QueryItem.formatNames.contains($0.name) }.map {
            ($0.name, .string($0.value))
        }
        guard case .json(let body) = request.body else { return }
        guard body["resourceType"] == "Parameters" else {
            parameters.append(("resource", body))
            return
        }
        guard let listed = (body["parameter"] ?? []).array else {
            throw FHIRFailure(400, .structure, "Parameters.parameter is not an array")
        }
        let takesParts = name == "sql-export" || name == "translate"
        for (number, parameter) in listed.enumerated() {
            let values =
                parameter.object?.members.filter {
                    $0.name == "resource" || $0.name.hasPrefix("value")
                        || takesParts && $0.name == "part"
                } ?? []
            guard let name = parameter["name"]?.string, values.count == 1 else {
                throw FHIRFailure(
                    400, .structure,
                    "Parameters.parameter[\(number)] needs a name, and one value or resource")
            }
            parameters.append((name, values[0].value))
        }
    }

    func allow(only names: Set<String>) throws(FHIRFailure) {
        if let other = parameters.first(where: { !names.contains($0.name) }) {
            throw FHIRFailure(
                400, .notSupported,
                "Parameter '\(other.name)' is not supported for $\(name)"
                    + (other.name == "resource"
                        ? ". The body must be one well-formed Parameters resource" : ""))
        }
    }

    /// The resource that the URL names.
    func instance(in view: AuditedView) throws -> Resource {
        try view.instance(type ?? "", id ?? "", version: version)
    }

    func values(_ name: String) -> [JSONValue] {
        parameters.filter { $0.name == name }.map(\.value)
    }

    /// The parameters as a query would give them.
    func queryItems() throws(FHIRFailure) -> [QueryItem] {
        try parameters.map { name, value throws(FHIRFailure) in
            switch value {
            case .string(let text), .number(let text): return QueryItem(name: name, value: text)
            case .bool(let flag): return QueryItem(name: name, value: "\(flag)")
            default:
                if let reference = value["reference"]?.string {
                    return QueryItem(name: name, value: reference)
                }
                throw FHIRFailure(400, .value, "Parameter '\(name)' takes a primitive value")
            }
        }
    }

}

extension FHIRService {
    func operation(_ request: FHIRRequest) async throws(FHIRFailure) -> FHIRAnswer {
        guard let operation = request.route.operation, operation.methods.contains(request.method)
        else {
            throw request.route.methodFailure(request.method.rawValue)
        }
        do {
            return try await FHIRContext { if operation.changesState { $0.hasWorkLimit = false } }
                .run { try await operation.run(self, OperationCall(request)) }
        } catch {
            throw FHIRFailure(wrapping: error)
        }
    }

    static var instantNow: String { Moment.instant(microseconds: wallClockMicroseconds()) }
}
