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

    /// In a bundle, a JSON Patch is the data of a Binary.
    init(_ request: FHIRRequest) throws(FHIRFailure) {
        do {
            var json: JSONValue
            if case .jsonPatch(let document) = request.body {
                json = document
            } else {
                json = try request.resource()
            }
            if case .json = request.body, json["resourceType"] == "Parameters" {
                apply = try FHIRPathPatch(json).applied(to:)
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

    func applied(to record: Record) throws(FHIRFailure) -> JSONValue {
        let before = try KeptResource.rendered(record)
        let after: JSONValue
        do {
            after =
                try StoredDocument.areNamed(in: record.terms)
                ? applied(aroundMarkersOf: before) : apply(before)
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

    /// The patch finds a stand-in in each `data` whose content is in the bucket, so it can replace, move or remove that.
    private func applied(aroundMarkersOf before: JSONValue) throws -> JSONValue {
        let prefix: String = randomResourceID()
        let filled: JSONValue = DocumentMarker.rewriting(before) { element in
            DocumentMarker.digest(in: element).map {
                DocumentMarker.filling(element, with: .string(prefix + $0))
            } ?? element
        }
        let after: JSONValue = DocumentMarker.rewriting(try apply(filled)) { element in
            guard let text = element["data"]?.string, text.hasPrefix(prefix) else { return element }
            return DocumentMarker.marking(element, digest: String(text.dropFirst(prefix.count)))
        }
        guard Data(after.serialized()).range(of: Data(prefix.utf8)) == nil else {
            throw FHIRFailure(
                422, .notSupported,
                "A patch can put content that is in the document bucket only into another 'data'")
        }
        return after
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
                try patch.applied(to: record), type: type, id: id, method: .patch)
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
