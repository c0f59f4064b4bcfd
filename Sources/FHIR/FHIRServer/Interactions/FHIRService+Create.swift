import FHIRCore
import FHIRDatabase
import JSON
import RecordModel

extension FHIRService {
    /// FHIR R4 "RESTful API", create and conditional create. The id is the server's; one in the
    /// resource is ignored.
    func create(_ type: String, _ request: FHIRRequest) async throws(FHIRFailure) -> FHIRAnswer {
        let sent = try request.resource()
        return try await db.transact {
            guard let criteria = try request.createCriteria() else {
                return try await create(sent, type, request, nil)
            }
            let matches = try await matches(type, criteria: criteria, request)
            guard let existing = matches.match else {
                return try await create(sent, type, request, matches)
            }
            // Nothing is written, so the resource is not validated.
            try await OwnCriteriaRule(db, base: request.base).check(
                try KeptResource.checked(sent, type: type), found: matches)
            return try found(existing, status: 200, request)
        }
    }

    /// nil when the new id was taken, by a client that chose it, or a guard did not hold.
    func create(
        _ sent: JSONValue, _ type: String, _ request: FHIRRequest, _ matches: Matches?
    ) async throws(FHIRFailure) -> FHIRAnswer? {
        var resource = try KeptResource(
            sent, type: type, id: db.newIDs(for: [sent]).next(), method: request.method)
        resource.hasNewID = true
        let committed = try await commit(
            WriteSet(
                compares: Precondition.absent.compares(resource.key), resources: [resource],
                guards: matches.map { [$0.guarding(resource.key)] } ?? []), request)
        return committed.succeeded ? written(201, committed, request) : nil
    }

    /// An answer about a resource that is there already.
    func found(
        _ match: SealedRecord, status: Int, _ request: FHIRRequest
    ) throws(FHIRFailure) -> FHIRAnswer {
        let record: Record = match.disclose()
        var answer = FHIRAnswer(status: status)
        answer.version = record.modRevision
        answer.lastModified = record.timestamp
        let key = String(decoding: record.key, as: UTF8.self)
        answer.location = "\(key)/_history/\(record.modRevision)"
        answer.bytesRead = record.value.count
        if request.prefer.returning != .minimal {
            answer.body = try KeptResource.rendered(record)
        }
        return answer
    }
}
