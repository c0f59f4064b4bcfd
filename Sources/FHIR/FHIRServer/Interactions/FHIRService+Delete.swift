import FHIRCore
import FHIRDatabase
import Primitives
import RecordModel

extension FHIRService {
    /// FHIR R4 "RESTful API", delete: the history stays. Deleting what is not there is no error.
    func delete(
        _ type: String, _ id: String, _ request: FHIRRequest
    ) async throws(FHIRFailure) -> FHIRAnswer {
        let precondition = try Precondition(request)
        let key = KeptResource.key(type, id)
        let committed = try await commit(
            WriteSet(
                compares: precondition.compares(key),
                deletions: [key]), request
        )
        guard committed.succeeded else { throw precondition.failure(type, id) }
        return Self.deleted(key, committed.applied.result.results.first, committed)
    }

    /// 204, with the version that the deletion made when there was something to delete.
    static func deleted(_ key: Bytes, _ result: OperationResult?, _ committed: Committed)
        -> FHIRAnswer
    {
        guard case .deleteRange(let count, _)? = result else {
            preconditionFailure("a deletion was answered with another operation's result")
        }
        var answer = FHIRAnswer(status: 204)
        if count > 0 {
            answer.version = committed.applied.revision(of: key)
            answer.lastModified = committed.applied.timestamp
            answer.warning = committed.warnings[key]
        }
        return answer
    }

    /// FHIR R4 "RESTful API", conditional delete of at most one resource.
    func conditionalDelete(
        _ type: String, _ request: FHIRRequest
    ) async throws(FHIRFailure) -> FHIRAnswer {
        let precondition = try Precondition(request)
        return try await db.transact {
            let matches = try await matches(type, criteria: request.query, request)
            guard let match = matches.match else {
                try precondition.checkWithoutMatch(type)
                return FHIRAnswer(status: 204)
            }
            let id = try Self.identity(match.key, type: type, agreesWith: nil)
            guard precondition.isMet(by: match.version) else {
                throw precondition.failure(type, id)
            }
            let committed = try await commit(
                WriteSet(
                    compares: Precondition.version(match.version).compares(match.key),
                    deletions: [match.key],
                    guards: [matches.stillAll]), request
            )
            if committed.succeeded {
                return Self.deleted(match.key, committed.applied.result.results.first, committed)
            }
            return nil
        }
    }
}
