import RecordStore
import FHIRSearch
import AccessModel
import FHIRCore
import Primitives
import RecordModel

extension FHIRService {
    /// FHIR R4 "RESTful API", read: 410 for what was deleted, 404 for what never was.
    func read(
        _ type: String, _ id: String, _ request: FHIRRequest
    ) async throws(FHIRFailure) -> FHIRAnswer {
        let key = KeptResource.key(type, id)
        if isConfined(.read, type) {
            return try await withView(for: .read) {
                try content($0.newestVersion(key), type, id, request)
            }
        }
        if let record = try await record(key) {
            return try await EventLoopExecutor.leave(toParse: [record]) { () throws(FHIRFailure) in
                try content(record, request)
            }
        }
        guard let newest = try await lastVersion(of: key) else {
            throw FHIRFailure(404, .notFound, "\(type)/\(id) is not known")
        }
        return try content(newest, type, id, request)
    }

    /// FHIR R4 "RESTful API", vread.
    func versionRead(
        _ type: String, _ id: String, _ version: String, _ request: FHIRRequest
    ) async throws(FHIRFailure) -> FHIRAnswer {
        let unknown = FHIRFailure(404, .notFound, "\(type)/\(id) has no such version")
        guard let revision = EntityTag.version(version), revision.rawValue < .max else {
            throw unknown
        }
        if isConfined(.read, type) {
            let key = KeptResource.key(type, id)
            return try await withView(for: .read) { view in
                guard let found = try view.lastVersion(of: key, before: revision.next),
                    found.modRevision == revision, try view.shows(found)
                else { throw FHIRFailure.concealed(key) }
                return try content(found, type, id, request)
            }
        }
        if settings.partitioned != nil {
            guard
                let found = try await lastVersion(
                    of: KeptResource.key(type, id), before: revision.next),
                found.modRevision == revision
            else { throw unknown }
            return try await EventLoopExecutor.leave(toParse: [found.content].compactMap { $0 }) {
                () throws(FHIRFailure) in
                try content(found, type, id, request)
            }
        }
        let found: RecordVersion?
        do {
            found = try await records.version(
                of: KeptResource.key(type, id), modRevision: revision)
        } catch {
            if case .refused(.futureRevision) = error { throw unknown }
            if case .refused(.compacted) = error {
                throw FHIRFailure(
                    404, .notFound,
                    "This version of \(type)/\(id) is no longer kept, because the history was compacted. _history lists the remaining versions"
                )
            }
            throw FHIRFailure(error)
        }
        guard let found else { throw unknown }
        return try await EventLoopExecutor.leave(toParse: [found.content].compactMap { $0 }) {
            () throws(FHIRFailure) in
            try content(found, type, id, request)
        }
    }

    private func content(
        _ version: RecordVersion, _ type: String, _ id: String, _ request: FHIRRequest
    ) throws(FHIRFailure) -> FHIRAnswer {
        switch version.kind {
        // Of a read: a record that was written after it had not been found.
        case .put(let record): return try content(record, request)
        case .deletion:
            throw FHIRFailure(
                410, .deleted, "\(type)/\(id) was deleted", version: version.modRevision)
        }
    }

    private func content(
        _ record: Record, _ request: FHIRRequest
    ) throws(FHIRFailure) -> FHIRAnswer {
        audit?.noteRead(record)
        var answer = FHIRAnswer(status: 200)
        answer.version = record.modRevision
        answer.lastModified = record.timestamp
        answer.bytesRead = record.value.count
        if let tags = request.ifNoneMatch, Self.lists(record.modRevision, in: tags) {
            answer.status = 304
        } else if request.ifNoneMatch == nil, let since = request.ifModifiedSince,
            Int64(record.timestamp.microseconds / 1_000_000) * 1_000_000 <= since
        {
            answer.status = 304
        } else if request.takesStoredText, let id = request.route.id,
            let text = StoredText.rendered(record, type: request.route.typeName, id: id)
        {
            answer.text = text
        } else {
            let shape = try ResultShape(request.query, types: [request.route.typeName])
            guard !shape.isCountOnly else {
                throw FHIRFailure(400, .value, "_summary=count applies only to a search")
            }
            answer.body = shape.apply(to: try KeptResource.rendered(record))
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
