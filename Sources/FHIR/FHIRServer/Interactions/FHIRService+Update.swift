import AccessModel
import FHIRCore
import FHIRDatabase
import JSON
import Primitives
import RecordModel

extension FHIRService {
    /// FHIR R4 "RESTful API", update: creates what is absent, under the client's id.
    func update(
        _ type: String, _ id: String, _ request: FHIRRequest
    ) async throws(FHIRFailure) -> FHIRAnswer {
        var resource = try Self.resource(try request.resource(), type: type, id: id)
        if request.namesVersion { resource.replaceLabels() }
        let precondition = try Precondition(request)
        let committed: Committed
        do throws(FHIRFailure) {
            committed = try await commit(
                WriteSet(compares: precondition.compares(resource.key), resources: [resource]),
                request)
        } catch {
            // A failed precondition outranks a fault in the content, as it does in a transaction.
            if error.status == 400 || error.status == 422 {
                _ = try await checked(request, type, id)
            }
            throw error
        }
        guard committed.succeeded else { throw precondition.failure(type, id) }
        let isCreation = Self.isCreation(committed.applied.result.results.first)
        return written(isCreation ? 201 : 200, committed, request)
    }

    static func isCreation(_ result: OperationResult?) -> Bool {
        guard case .put(let previous)? = result else {
            preconditionFailure("a put was answered with another operation's result")
        }
        return previous == nil
    }

    /// A resource whose own id must be that of the URL.
    static func resource(
        _ sent: JSONValue, type: String, id: String
    ) throws(FHIRFailure) -> KeptResource {
        let tree = try KeptResource.checked(sent, type: type)
        guard let named = tree["id"]?.string else {
            throw FHIRFailure(
                400, .required, "The resource has no id. An update needs the id of its URL",
                expression: "id")
        }
        if named != id {
            throw FHIRFailure(
                400, .value, "The resource's id differs from the id in the URL. Make them equal",
                expression: "id")
        }
        return try KeptResource(sent, type: type, id: id, method: .put)
    }

    /// FHIR R4 "RESTful API", conditional update.
    func conditionalUpdate(
        _ type: String, _ request: FHIRRequest
    ) async throws(FHIRFailure) -> FHIRAnswer {
        let sent = try request.resource()
        let named = try KeptResource.checked(sent, type: type)["id"]?.string
        if let named { _ = try FHIRRoute([type, named]) }
        let precondition = try Precondition(request)
        return try await db.transact {
            let matches = try await matches(type, criteria: request.query, request)
            guard let match = matches.match else {
                try precondition.checkWithoutMatch(type)
                // Without a match the client's id is used when it gave one.
                guard let named else {
                    return try await create(sent, type, request, matches)
                }
                let resource = try KeptResource(sent, type: type, id: named, method: .put)
                if try await db.versionInScope(type, named, asOf: matches.stillAll, for: .update)
                    != nil
                {
                    throw FHIRFailure(
                        409, .conflict, "\(type)/\(named) exists, and does not match the criteria")
                }
                let committed = try await commit(
                    WriteSet(
                        compares: Precondition.absent.compares(resource.key),
                        resources: [resource], guards: [matches.guarding(resource.key)]), request)
                if committed.succeeded { return written(201, committed, request) }
                return nil
            }
            let id = try Self.identity(match.key, type: type, agreesWith: named)
            guard precondition.isMet(by: match.version) else {
                throw precondition.failure(type, id)
            }
            var resource = try KeptResource(sent, type: type, id: id, method: .put)
            if request.namesVersion { resource.replaceLabels() }
            let committed = try await commit(
                WriteSet(
                    compares: Precondition.version(match.version).compares(resource.key),
                    resources: [resource], guards: [matches.guarding(resource.key)]), request)
            if committed.succeeded { return written(200, committed, request) }
            return nil
        }
    }

    /// The id in the key of a match, which the client's own must be when it gave one.
    static func identity(
        _ match: Bytes, type: String, agreesWith named: String?
    ) throws(FHIRFailure) -> String {
        let id = String(decoding: match.dropFirst(type.utf8.count + 1), as: UTF8.self)
        if let named, named != id {
            throw FHIRFailure(
                400, .value,
                "The resource's id differs from the id of the resource that the criteria match. Correct the id, or leave it out",
                expression: "id")
        }
        return id
    }
}
