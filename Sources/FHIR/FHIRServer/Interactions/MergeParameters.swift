import FHIRCore
import FHIRDatabase
import FHIRValidation
import JSON

/// The parameters of `$merge` and its undo, as R5 and HAPI FHIR name them.
struct MergeParameters: Sendable {
    let source: PatientSelector
    let target: PatientSelector
    let isPreview: Bool

    /// These bound the resources that HAPI rewrites. A link rewrites none, so it meets any value.
    private static let limitNames = ["resource-limit", "batch-size"]

    init(_ call: OperationCall) throws {
        var names =
            ["preview"]
            + (Self.names("source") + Self.names("target")).flatMap { [$0, $0 + "-identifier"] }
        if call.name == "merge" { names += Self.limitNames + ["delete-source", "result-patient"] }
        try call.allow(only: Set(names))
        guard try !Self.flag("delete-source", call) else {
            throw FHIRFailure(
                400, .notSupported,
                "delete-source=true is not supported: the source's link is what joins the two records. Leave it out"
            )
        }
        guard call.values("result-patient").isEmpty else {
            throw FHIRFailure(
                400, .notSupported,
                "result-patient is not supported: a merge only links the source, so that it can be undone. Update the target separately"
            )
        }
        for name in Self.limitNames where try Int(Self.text([name], call) ?? "1") ?? 0 < 1 {
            throw FHIRFailure(400, .value, "Parameter '\(name)' takes an integer of 1 or more")
        }
        isPreview = try Self.flag("preview", call)
        source = try Self.selector("source", call)
        target = try Self.selector("target", call)
    }

    private static func names(_ role: String) -> [String] {
        ["\(role)-patient", "\(role)-resource"]
    }

    private static func text(_ names: [String], _ call: OperationCall) throws -> String? {
        var some = call
        some.parameters.removeAll { !names.contains($0.name) }
        guard some.parameters.count <= 1 else {
            throw FHIRFailure(400, .value, "Parameter '\(names[0])' is repeated")
        }
        return try some.queryItems().first?.value
    }

    private static func flag(_ name: String, _ call: OperationCall) throws -> Bool {
        guard let flag = Bool(try text([name], call) ?? "false") else {
            throw FHIRFailure(400, .value, "Parameter '\(name)' takes true or false")
        }
        return flag
    }

    private static func selector(_ role: String, _ call: OperationCall) throws -> PatientSelector {
        var selector = PatientSelector(role: role)
        let names = names(role)
        if let reference = try text(names, call) {
            guard
                case .relative("Patient", let id, let version) = ReferenceTarget(
                    String(reference.trimmingPrefix(call.request.base + "/")))
            else {
                throw FHIRFailure(
                    400, .value,
                    "Parameter '\(names[0])' takes a reference to a Patient in this base, such as Patient/123"
                )
            }
            (selector.id, selector.version) = (id, version)
        }
        let inner: [JSONValue] = names.flatMap(call.values).compactMap { $0["identifier"] }
        for identifier in names.flatMap({ call.values($0 + "-identifier") }) + inner {
            guard let system = identifier["system"]?.string,
                let value = identifier["value"]?.string, !system.isEmpty, !value.isEmpty
            else {
                throw FHIRFailure(
                    400, .value,
                    "An identifier of the \(role) must be an Identifier with a system and a value")
            }
            selector.identifiers.append((system, value))
        }
        guard selector.id != nil || !selector.identifiers.isEmpty else {
            throw FHIRFailure(
                400, .required,
                "$\(call.name) needs the parameter '\(names[0])' or '\(names[0])-identifier'")
        }
        return selector
    }
}
