import FHIRCore
import FHIRSearch
import JSON
import RecordModel

extension FHIRService {
    /// Records asked of the store in one query: a page is put together from such pieces, so that
    /// its bytes and its time can be counted between them.
    private static let piece = 50

    static let nameStartsWarning =
        "Names match only from their first word until the search index is built"

    /// A search by the records' own terms, which cover six parameters. It serves them while the index is being built.
    func termSearch(_ type: String, _ request: FHIRRequest) async throws(FHIRFailure) -> FHIRAnswer
    {
        let items = request.parameters
        let paging = try Paging(items, limits)
        let used = items.filter { SearchClause.implements($0.name, of: type) }
        var query = RecordQuery(
            used.isEmpty ? [.all(of: type)] : try clauses(type, used), limit: 1)
        let fingerprint = PageToken.fingerprint(of: query)
        var since: Revision?
        if let token = paging.token {
            let page = try PageToken(token, fingerprint: fingerprint)
            guard case .search(let position, let first) = page.position else {
                throw FHIRFailure(
                    400, .value,
                    "_page is not from a next link of this request. Follow the link unchanged, or repeat the search without _page"
                )
            }
            // Fails with 410 if the base has been restored or created again since the first page.
            if let first { _ = try await record(position.key, at: first) }
            (query.after, since) = (position, first)
        }

        var found: [StoredResource] = []
        var bytes = 0
        let end = searchEnd
        repeat {
            query.limit = min(Self.piece, paging.count - found.count)
            let result = try await self.query(query)
            for record in result.records {
                guard let stored = try StoredResource(record), stored.satisfies(query) else {
                    continue
                }
                found.append(stored)
                bytes += record.value.count
            }
            query.after = result.next
            // The pieces of a page are one answer.
            query.revision = result.revision
        } while query.after != nil && found.count < paging.count && bytes < limits.pageBytesMax
            && ContinuousClock.now < end && !Task.isCancelled

        if since == nil, records.status.clusterLevel >= .three { since = query.revision }
        let next = query.after.map {
            PageToken(fingerprint: fingerprint, position: .search($0, since: since)).text
        }
        var answer = FHIRAnswer(status: 200)
        answer.bytesRead = bytes
        answer.body = searchset(type, found, used, paging, next, request)
        return answer
    }

    private func searchset(
        _ type: String, _ found: [StoredResource], _ used: [QueryItem], _ paging: Paging,
        _ next: String?, _ request: FHIRRequest
    ) -> JSONValue {
        var entries: [JSONValue] = []
        for stored in found {
            audit?.noteRead(stored.record)
            entries.append([
                "fullUrl": .string("\(request.base)/\(type)/\(stored.key.id)"),
                "resource": stored.rendered, "search": ["mode": "match"],
            ])
        }
        var bundle = JSONObject(["resourceType": "Bundle", "type": "searchset"])
        // Known without counting only when one page holds all.
        if paging.token == nil && next == nil { bundle["total"] = .number(String(found.count)) }
        let format = request.parameters.filter { QueryItem.formatNames.contains($0.name) }
        bundle["link"] = paging.links("\(request.base)/\(type)", used + format, next: next)
        if !entries.isEmpty { bundle["entry"] = .array(entries) }
        return .object(bundle)
    }

    /// One clause for each parameter. A name, modifier, prefix or value that is not supported is 400.
    func clauses(_ type: String, _ items: [QueryItem]) throws(FHIRFailure) -> [SearchClause] {
        var clauses: [SearchClause] = []
        for item in items {
            do {
                clauses.append(
                    try SearchClause.parse(type: type, name: item.name, value: item.value))
            } catch {
                throw FHIRFailure(error)
            }
        }
        if clauses.count > limits.searchClausesMax {
            throw FHIRFailure(
                400, .tooCostly,
                "The search has \(clauses.count) search parameters, and the limit is \(limits.searchClausesMax)"
            )
        }
        return clauses
    }
}
