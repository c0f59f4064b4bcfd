import AccessModel
import FHIRCore
import FHIRDatabase
import FHIRSearch
import JSON
import RecordModel

extension FHIRService {
    private static let labelsMax = 100
    private static let labelNames = ["profile", "security", "tag"]

    /// `$meta`: an instance's `meta`, or the profiles, security labels and tags in use.
    func meta(_ call: OperationCall) async throws(FHIRFailure) -> FHIRAnswer {
        try call.allow(only: [])
        return try await db.withAuditedView(for: call.id == nil ? .search : .read) { view in
            guard call.id == nil else {
                let resource: JSONValue = try call.instance(in: view).rendered
                return Self.returning(meta: DocumentMarker.unlinked(resource)["meta"])
            }
            var meta = JSONObject()
            for name in Self.labelNames {
                let labels = try view.labels(
                    "_" + name, of: call.type.map { [$0] } ?? ResourceType.all)
                let values = labels.sorted { $0.lexicographicallyPrecedes($1) }.map {
                    label -> JSONValue in
                    if name == "profile" {
                        return .string(label.filter { $0 != "" }.joined(separator: "|"))
                    }
                    let parts = [("system", label[1]), ("code", label[0])].filter { $0.1 != "" }
                    return .object(JSONObject(parts.map { JSONObject.Member($0.0, .string($0.1)) }))
                }
                if !values.isEmpty { meta[name] = .array(values) }
            }
            return Self.returning(meta: meta.members.isEmpty ? nil : .object(meta))
        }
    }

    /// `$meta-add` and `$meta-delete`. Versions are immutable, so a change writes a new one.
    func changeMeta(_ call: OperationCall, adding: Bool) async throws(FHIRFailure) -> FHIRAnswer {
        try call.allow(only: ["meta"])
        guard let type = call.type, let id = call.id, call.parameters.count == 1,
            let given = call.values("meta")[0].object,
            given.members.allSatisfy({ Self.labelNames.contains($0.name) && $0.value.array != nil })
        else {
            throw FHIRFailure(
                400, .required,
                "$\(call.name) takes one parameter 'meta' with arrays of profile, security or tag")
        }
        guard given.members.allSatisfy({ $0.value.array?.count ?? 0 <= Self.labelsMax }) else {
            throw FHIRFailure(
                400, .tooCostly, "$\(call.name) takes at most \(Self.labelsMax) labels of each kind"
            )
        }
        func isSame(_ a: JSONValue, _ b: JSONValue) -> Bool {
            a.string != nil ? a == b : a["system"] == b["system"] && a["code"] == b["code"]
        }
        let precondition = try Precondition(call.request)
        return try await db.transact {
            let record = try await current(type, id)
            guard precondition.isMet(by: record.modRevision) else {
                throw precondition.failure(type, id)
            }
            var tree =
                DocumentMarker.unlinked(try KeptResource.rendered(record)).object ?? JSONObject()
            var meta = tree["meta"]?.object ?? JSONObject()
            for member in given.members {
                var labels = meta[member.name]?.array ?? []
                for label in member.value.array ?? [] {
                    if !adding { labels.removeAll { isSame($0, label) } }
                    if adding, !labels.contains(where: { isSame($0, label) }) {
                        labels.append(label)
                    }
                }
                meta[member.name] = labels.isEmpty ? nil : .array(labels)
            }
            if tree["meta"] == .object(meta) { return Self.returning(meta: .object(meta)) }
            tree["meta"] = .object(meta)
            var resource = try KeptResource(.object(tree), type: type, id: id, method: .put)
            resource.isEdit = true
            let committed = try await commit(
                WriteSet(
                    compares: Precondition.version(record.modRevision).compares(record.key),
                    resources: [resource]), call.request)
            guard committed.succeeded else { return nil }
            let applied = committed.applied
            return Self.returning(
                meta: KeptResource.rendered(
                    committed.resources[0].tree, version: applied.revision,
                    timestamp: applied.timestamp)["meta"])
        }
    }

    private static func returning(meta: JSONValue?) -> FHIRAnswer {
        var parameters = JSONObject(["resourceType": "Parameters"])
        if let meta { parameters["parameter"] = [["name": "return", "valueMeta": meta]] }
        return FHIRAnswer(status: 200, body: .object(parameters))
    }
}
