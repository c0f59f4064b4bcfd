import AccessModel
import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore

/// `_since` and `_at`.
struct HistoryFilter: Sendable {
    static let names = Paging.names.union(ResultShape.names).union(["_since", "_at"])

    /// Versions must be written within it, in microseconds since 1970.
    private(set) var written = Int64.min ..< .max
    /// Versions must have been current at this time or later.
    private(set) var currentFrom: Int64?

    init(_ items: [QueryItem], zone: LocalZone) throws(FHIRFailure) {
        var (lower, upper) = (Int64.min, Int64.max)
        for item in items where item.name == "_since" || item.name == "_at" {
            let prefix =
                item.name == "_at" && item.value.first?.isLetter == true ? item.value.prefix(2) : ""
            guard
                let time = DateInterval(
                    item.value.dropFirst(prefix.count).replacing(" ", with: "+"), form: .search,
                    zone: zone),
                ["", "eq", "ge", "gt", "le", "lt"].contains(prefix)
            else {
                throw FHIRFailure(
                    400, .value, "\(item.name) is a date or an instant such as 2024-03-01T09:30:00Z"
                )
            }
            if item.name == "_since" {
                lower = max(lower, time.lower)
                continue
            }
            if !prefix.hasPrefix("g") {
                upper = min(upper, prefix == "lt" ? time.lower : time.upper)
            }
            if !prefix.hasPrefix("l") {
                currentFrom = max(currentFrom ?? .min, prefix == "gt" ? time.upper : time.lower)
            }
        }
        written = lower..<max(lower, upper)
    }
}

extension FHIRService {
    /// FHIR R4 "RESTful API", history of an instance, a type or the system: newest first, deletions included.
    func history(_ type: String?, _ id: String?, _ request: FHIRRequest) async throws(FHIRFailure)
        -> FHIRAnswer
    {
        let paging = try Paging(request.query, limits)
        let shape = try ResultShape(request.query, types: type.map { [$0] } ?? [])
        let path = [type, id].compactMap(\.self).joined(separator: "/")
        let call = HistoryCall(
            type: type, id: id, query: request.query, count: shape.isCountOnly ? 0 : paging.count,
            bytesMax: limits.pageBytesMax)
        let page =
            try await settings.partitioned == nil
            ? plainHistory(call, path, token: paging.token)
            : partitionedHistory(call, path, token: paging.token)
        var answer = FHIRAnswer(status: 200)
        var entries: [JSONValue] = []
        for version in page.versions {
            guard let key = ResourceKey(version.key) else { continue }
            if let record = version.content {
                audit?.noteRead(record)
            } else {
                audit?.noteRead(version.key, nil)
            }
            answer.bytesRead += version.content?.value.count ?? 0
            entries.append(try entry(version, key.type, key.id, request.base, shape))
        }
        var bundle = JSONObject(["resourceType": "Bundle", "type": "history"])
        if paging.token == nil, page.next == nil { bundle["total"] = .number(String(page.count)) }
        let used = request.query.filter {
            HistoryFilter.names.contains($0.name) && $0.name != "_count" && $0.name != "_page"
        }
        bundle["link"] = paging.links(
            [request.base, path, "_history"].filter { $0 != "" }.joined(separator: "/"), used,
            next: page.next)
        if !entries.isEmpty { bundle["entry"] = .array(entries) }
        answer.body = .object(bundle)
        return answer
    }

    /// The count is the total if the page is the only one.
    typealias HistoryPage = (versions: [RecordVersion], count: Int, next: String?)

    private func plainHistory(_ asked: HistoryCall, _ path: String, token: String?)
        async throws(FHIRFailure) -> HistoryPage
    {
        let fingerprint = CRC32C.checksum(Bytes(path.utf8))
        var call = asked
        switch try token.map({ token throws(FHIRFailure) in
            try PageToken(token, fingerprint: fingerprint).position
        }) {
        case nil: break
        case .history(let revision) where call.id != nil && revision > .none:
            call.before = .first(of: revision)
        case .snapshot(let position):
            guard case .after(let last) = position.cursor else { throw PageToken.failure }
            call.before = last
        default: throw PageToken.failure
        }
        let reply = try await call.run(on: self)
        var next: String?
        if case .after(let last) = reply.page.next {
            let position: PageToken.Position =
                call.id == nil
                ? .snapshot(.init(revision: reply.revision, cursor: .after(last)))
                : .history(before: last.revision)
            next = PageToken(fingerprint: fingerprint, position: position).text
        }
        return (reply.page.items.map(\.value), reply.total, next)
    }

    /// Calls `body` with each version that passes the filter, newest first, until it returns false.
    ///
    /// - Returns: the last position examined, if `historyChangesMax` was reached.
    func forEachVersion(
        _ type: String?, _ id: String?, _ filter: HistoryFilter, before: VersionPosition?,
        in view: SearchView,
        _ body: (RecordVersion) throws -> Bool
    ) throws -> VersionPosition? {
        let reader = try view.reader
        func firstRevision(_ time: Int64) throws -> Revision {
            try reader.firstRevision(notBefore: UInt64(max(0, time)))
        }
        let boundary = try filter.currentFrom.map(firstRevision)
        func passes(_ version: RecordVersion) throws -> Bool {
            guard filter.written.contains(Int64(version.timestamp.microseconds)) else {
                return false
            }
            guard try view.confinement == nil || view.shows(version) else { return false }
            guard let boundary, version.modRevision < boundary else { return true }
            return try reader.history(of: version.key, limit: 1, before: boundary).first?
                .modRevision == version.modRevision
        }
        // Only a confined view does work for a version: it parses each one.
        var steps = 0
        var examined: Int { steps + view.work }

        if let type, let id {
            if view.isConfined(type) { _ = try view.newestVersion(KeptResource.key(type, id)) }
            var below = before?.revision
            while let version = try reader.history(
                of: KeptResource.key(type, id), limit: 1, before: below
            ).first {
                below = version.modRevision
                steps += SearchLimits.resourceWork
                if try passes(version), try !body(version) { return nil }
                if Int64(version.timestamp.microseconds) < filter.written.lowerBound { return nil }
                if examined >= limits.historyChangesMax { return version.position }
            }
            if below == nil { throw FHIRFailure(404, .notFound, "\(type)/\(id) is not known") }
            return nil
        }

        var upper = before ?? .first(of: view.revision.next)
        if filter.written.upperBound < .max {
            upper = min(upper, .first(of: try firstRevision(filter.written.upperBound)))
        }
        var lower = VersionPosition.first(of: .none)
        if filter.written.lowerBound > 0 {
            lower = .first(of: Revision(try firstRevision(filter.written.lowerBound).rawValue - 1))
        }
        let log = try reader.changeLog(in: min(lower, upper)..<upper, descending: true)
        let prefix = type.map { Bytes("\($0)/".utf8) } ?? []
        while let change = try log.next(), reader.isAwaited?() != false {
            steps += 1
            if change.key.starts(with: prefix), ResourceKey(change.key) != nil,
                let version = try reader.version(of: change)
            {
                steps += SearchLimits.entryWork
                if try passes(version), try !body(version) { return nil }
            }
            if examined >= limits.historyChangesMax { return change.position }
        }
        return nil
    }

    private func entry(
        _ version: RecordVersion, _ type: String, _ id: String, _ base: String, _ shape: ResultShape
    ) throws(FHIRFailure) -> JSONValue {
        var entry = JSONObject(["fullUrl": .string("\(base)/\(type)/\(id)")])
        var stored: StoredResource?
        var outcome: JSONValue?
        if case .put(let record) = version.kind {
            stored = try StoredResource(record)
            if stored == nil {
                outcome = BundleEntry.outcome(
                    warning: StoredResource.overwritten(record).diagnostics, .deleted)
            }
        }
        let status: Int
        if let stored {
            entry["resource"] = shape.apply(to: stored.rendered)
            let term = stored.record.terms.first { $0.name == KeptResource.methodTerm }
            let method = term.map { String(decoding: $0.value, as: UTF8.self) } ?? "PUT"
            entry["request"] = [
                "method": .string(method),
                "url": .string(method == "POST" ? type : "\(type)/\(id)"),
            ]
            status = stored.record.version == 1 ? 201 : 200
        } else {
            entry["request"] = ["method": "DELETE", "url": .string("\(type)/\(id)")]
            status = 204
        }
        var response = JSONObject([
            "status": .string(StatusLine.text(status)),
            "etag": .string(EntityTag.text(version.modRevision)),
            "lastModified": .string(
                Moment.instant(microseconds: version.timestamp.microseconds)),
        ])
        if let outcome { response["outcome"] = outcome }
        entry["response"] = .object(response)
        return .object(entry)
    }
}
