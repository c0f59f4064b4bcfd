import AccessModel
import FHIRCore
import FHIRDatabase
import FHIRSearch
import Primitives
import RecordModel
import RecordStore
import ResourceLimits

extension FHIRService {
    /// FHIR R4 "RESTful API", read and vread.
    func read(_ type: String, _ id: String, version: String? = nil, _ request: FHIRRequest)
        async throws(FHIRFailure) -> FHIRAnswer
    {
        let record: SealedRecord =
            if let version {
                try await db.read(type, id, version: version)
            } else if let known = request.readAhead?[KeptResource.key(type, id)] {
                known
            } else {
                try await db.read(type, id)
            }
        return try await EventLoopExecutor.leave(
            unless: record.byteCount <= EventLoopExecutor.briefBytesMax
        ) { () async throws(FHIRFailure) in
            try await content(record.disclose(), request)
        }
    }

    private func content(
        _ record: Record, _ request: FHIRRequest
    ) async throws(FHIRFailure) -> FHIRAnswer {
        var answer = FHIRAnswer(status: 200)
        answer.version = record.modRevision
        answer.lastModified = record.timestamp
        answer.bytesRead = record.value.count
        if let tags = request.ifNoneMatch, Self.lists(record.modRevision, in: tags),
            !record.hasMarkTag
        {
            answer.status = 304
        } else if request.ifNoneMatch == nil, let since = request.ifModifiedSince,
            Int64(record.timestamp.microseconds / 1_000_000) * 1_000_000 <= since,
            !record.hasMarkTag
        {
            answer.status = 304
        } else if request.takesStoredText, request.query.isEmpty, let id = request.route.id,
            let text = StoredText.rendered(record, type: request.route.typeName, id: id)
        {
            answer.text = text
        } else {
            let shape = try ResultShape(request.query, types: [request.route.typeName])
            guard !shape.isCountOnly else {
                throw FHIRFailure(400, .value, "_summary=count applies only to a search")
            }
            try await MemoryCharge.take(treesOf: [record])
            answer.body = shape.apply(to: try KeptResource.rendered(record))
            answer.documents = NamedDocument.all(of: record)
        }
        return answer
    }

    /// If-None-Match: a list of ETags, or `*`.
    private static func lists(_ version: Revision, in tags: String) -> Bool {
        if tags == "*" { return true }
        return tags.split(separator: ",").contains {
            EntityTag.parse(String($0.drop { $0 == " " })) == version
        }
    }
}
