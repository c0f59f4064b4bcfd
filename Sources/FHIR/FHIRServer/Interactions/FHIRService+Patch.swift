import AccessModel
import FHIRDatabase
import struct Foundation.Data
import FHIRCore
import FHIRPath
import JSON
import RecordModel

/// A JSON Patch or a FHIRPath Patch.
struct ResourcePatch: Sendable {
    private let apply: @Sendable (JSONValue) throws -> JSONValue
    /// Otherwise the stored security labels stay, even if it replaces all of `meta`.
    private let mayRemoveLabels: Bool
    /// Its result may depend on the value of a `data`, and not only on its presence.
    private let readsContent: Bool

    /// In a bundle, a JSON Patch is the data of a Binary.
    init(_ request: FHIRRequest) throws(FHIRFailure) {
        do {
            var json: JSONValue
            if case .jsonPatch(let document) = request.body {
                json = document
            } else {
                json = try request.resource()
            }
            var pathsReadContent: Bool = false
            if case .json = request.body, json["resourceType"] == "Parameters" {
                let patch = try FHIRPathPatch(json)
                (apply, pathsReadContent) = (patch.applied(to:), patch.readsContent)
            } else if case .json = request.body, json.array == nil {
                guard json["resourceType"] == "Binary",
                    json["contentType"]?.string?.hasPrefix("application/json-patch+json") == true,
                    let data = json["data"]?.string.flatMap({
                        Data(base64Encoded: $0.filter { !$0.isWhitespace })
                    })
                else {
                    throw FHIRFailure(
                        400, .structure,
                        "A patch is a Parameters resource, or a JSON Patch as application/json-patch+json"
                    )
                }
                json = try JSONParser.parse(data)
                apply = try JSONPatch(json).applied(to:)
            } else {
                apply = try JSONPatch(json).applied(to:)
            }
            readsContent = pathsReadContent || json.array?.contains(where: Self.readsData) == true
            mayRemoveLabels =
                request.namesVersion
                || (json.array ?? json["parameter"]?.array ?? []).contains(where: Self.removesLabel)
        } catch {
            throw FHIRFailure(wrapping: error)
        }
    }

    /// Whether an operation of either format removes or replaces something within `meta.security`.
    private static func removesLabel(_ operation: JSONValue) -> Bool {
        func text(_ name: String) -> String {
            let part: JSONValue? = operation["part"]?.array?.first { $0["name"]?.string == name }
            return (operation[name] ?? part?["valueString"] ?? part?["valueCode"])?.string ?? ""
        }
        let isMove: Bool = text("op") == "move"
        return (isMove || ["remove", "replace", "delete"].contains(text("op") + text("type")))
            && text(isMove ? "from" : "path").split { !$0.isLetter }.contains("security")
    }

    /// Whether an operation of a JSON Patch compares a `data`, or takes it out of its element.
    private static func readsData(_ operation: JSONValue) -> Bool {
        let isTest: Bool = operation["op"] == "test"
        return operation[isTest ? "path" : "from"]?.string?.hasSuffix("/data") == true
            || isTest && !DocumentMarker.elements(in: operation).isEmpty
    }

    func applied(to record: Record, in db: Database) async throws(FHIRFailure) -> JSONValue {
        let before = try KeptResource.rendered(record)
        let documents: [String: NamedDocument] = try NamedDocument.shown(in: record)
        // A patch that cannot tell gets a unique text in place of each content, and so works while the bucket is away.
        let contents: [String: JSONValue] =
            try await readsContent
            ? db.data(of: documents) : documents.mapValues { _ in .string(randomResourceID()) }
        let after: JSONValue
        do {
            after = try contents.isEmpty ? apply(before) : applied(to: before, with: contents)
        } catch { throw FHIRFailure(wrapping: error) }
        guard after["resourceType"] == before["resourceType"], after["id"] == before["id"] else {
            throw FHIRFailure(422, .businessRule, "A patch cannot change the resource's type or id")
        }
        guard !mayRemoveLabels, let old = before.object, let new = after.object else {
            return after
        }
        return .object(
            NestedLabels(of: old).added(to: KeptResource.merging("security", of: old, into: new)))
    }

    /// Patches the resource with `contents` in place of its markers. Content that remains gets its marker back.
    private func applied(to before: JSONValue, with contents: [String: JSONValue]) throws
        -> JSONValue
    {
        DocumentMarker.rewriting(try apply(DocumentMarker.filling(before, from: contents))) {
            element in
            guard let digest = contents.first(where: { $0.value == element["data"] })?.key,
                !readsContent || DocumentMarker.isContent(element)
            else { return element }
            return DocumentMarker.marking(element, digest: digest)
        }
    }
}

extension FHIRService {
    /// FHIR R4 "RESTful API", patch and conditional patch. After a concurrent write it is applied to the new version.
    func patch(_ type: String, _ request: FHIRRequest) async throws(FHIRFailure) -> FHIRAnswer {
        let patch = try ResourcePatch(request)
        return try await db.transact {
            let (record, guards) = try await patchTarget(type, request)
            let id = try Self.identity(record.key, type: type, agreesWith: nil)
            let resource = try KeptResource(
                try await patch.applied(to: record, in: db), type: type, id: id, method: .patch)
            let committed = try await commit(
                WriteSet(
                    compares: Precondition.version(record.modRevision).compares(record.key),
                    resources: [resource], guards: guards),
                request)
            if committed.succeeded { return written(200, committed, request) }
            return nil
        }
    }

    /// The version to patch, which meets the request's precondition.
    func patchTarget(_ type: String, _ request: FHIRRequest) async throws(FHIRFailure) -> (
        Record, [WriteGuard]
    ) {
        let target: Record
        var guards: [WriteGuard] = []
        if case .instance(_, let id) = request.route {
            target = try await current(type, id)
        } else {
            let matches = try await matches(type, criteria: request.query, request)
            guard let match = matches.match else {
                throw FHIRFailure(404, .notFound, "No \(type) matches the criteria")
            }
            if db.isConfined([.read, .update], type) {
                // The search was confined by other scopes than those of the patch.
                let id = try Self.identity(match.key, type: type, agreesWith: nil)
                _ = try await db.read(type, id, for: [.read, .update])
            }
            (target, guards) = (match.disclose(), [matches.guarding(match.key, isPatched: true)])
        }
        let precondition = try Precondition(request)
        guard precondition.isMet(by: target.modRevision) else {
            throw precondition.failure(
                type, try Self.identity(target.key, type: type, agreesWith: nil))
        }
        return (target, guards)
    }

    /// The version to change, which the response discloses.
    ///
    /// - Throws: 410 if the resource was deleted, and 404 if it never existed or is hidden.
    func current(_ type: String, _ id: String) async throws(FHIRFailure) -> Record {
        try await db.read(type, id, for: [.read, .update]).disclose()
    }
}
