import FHIRCore
import JSON
import NIOHTTP1
import Threading

/// The base that a migration writes to. Its histories, not the state, decide what has been written.
struct MigrationTarget {
    let pages: BundlePages
    let state: MigrationState
    let options: Migration.Options

    func post(_ kind: JSONValue, _ entries: [JSONValue]) throws -> ServerResponse {
        let bundle: JSONValue = ["resourceType": "Bundle", "type": kind, "entry": .array(entries)]
        let headers: HTTPHeaders = [
            "Prefer": "return=minimal", "X-Merge-Override": "Migrated from another server",
        ]
        return try pages.client.send(.POST, "", headers: headers, body: bundle.serialized())
    }

    /// One transaction. A large Binary is alone, and is streamed in a request of its own, whose response gets the same form.
    func write(_ entries: [JSONValue]) throws -> ServerResponse {
        guard entries.count == 1, let request = entries[0]["request"],
            let resource = entries[0]["resource"],
            let content = try state.binaries.content(of: resource)
        else { return try post("transaction", entries) }
        let condition =
            request["ifMatch"]?.string.map { ("If-Match", $0) } ?? ("If-None-Match", "*")
        var response = try pages.client.send(
            .PUT, request["url"]?.string ?? "",
            headers: HTTPHeaders([condition, ("Prefer", "return=minimal")]),
            chunks: { LargeBinaries.chunks(of: resource, content: content) })
        if response.isSuccess, let tag = response.headers.first(name: "ETag") {
            let bundle: JSONValue = ["entry": [["response": ["etag": .string(tag)]]]]
            response.body = bundle.serialized()
        }
        return response
    }

    static func results(_ response: ServerResponse, count: Int) throws -> [JSONValue] {
        guard response.isSuccess, let entries = response.json?["entry"]?.array,
            entries.count == count
        else { throw ToolError("the target refused the migration: \(response.cause)") }
        return entries
    }

    private func batch(_ entries: [JSONValue]) throws -> [(status: Int, resource: JSONValue?)] {
        guard !entries.isEmpty else { return [] }
        return try Self.results(post("batch", entries), count: entries.count).map {
            (Int($0["response"]?["status"]?.string?.prefix(3) ?? "") ?? 0, $0["resource"])
        }
    }

    func checkNoSubscribers() throws {
        try pages.read("Subscription?status=requested,active,error&_elements=id") { page in
            guard let id = page.entries.first?["resource"]?["id"]?.string else { return }
            throw ToolError(
                "Subscription/\(id) in the target would be notified of old versions; switch it off, or pass --notify"
            )
        }
    }

    /// Records versions as done, after storing the Provenance of those that leave no content in the target.
    func finish(_ done: [(row: VersionRow, target: String?)]) throws {
        let now = Moment.instant(microseconds: wallClockMicroseconds())
        let noted = done.filter { $0.row.isDeletion || $0.target == nil }.map(\.row)
        let names = try noted.map { try "Provenance/" + MigratedForm.noteID($0) }
        let entries: [JSONValue] = try zip(noted, names).map { row, name in
            let request: JSONValue = ["method": "PUT", "url": .string(name), "ifNoneMatch": "*"]
            return ["request": request, "resource": try MigratedForm.note(row, now: now)]
        }
        for (entry, result) in zip(entries, try batch(entries))
        where result.status != 201 && result.status != 412 {
            // Alone, it is retried through an outage.
            let response = try post("transaction", [entry])
            if response.status != 412 { _ = try Self.results(response, count: 1) }
        }
        for name in names { try state.rows.set("note \(name)", 0) }
        for (row, target) in done { try state.finish(row, as: target) }
    }

    /// The resources whose newest version in the target may not be the one that the state has.
    func changed(among names: [String]) throws -> [String] {
        let results = try batch(
            names.map {
                [
                    "request": [
                        "method": "GET", "url": .string("\($0)/_history?_count=1&_elements=id"),
                    ]
                ]
            })
        return try zip(names, results).filter { name, result in
            let newest = VersionLabel(
                response: result.resource?["entry"]?.array?.first?["response"])
            return try ![200, 404].contains(result.status) || newest.id != state.head(name).target
        }.map(\.0)
    }

    /// Records the versions that the target has from a write whose response or record was lost.
    ///
    /// - Returns: why the resource must not be written, if it has any other version.
    func catchUp(_ name: String) throws -> String? {
        let known = try state.head(name).target
        var (newer, isFound) = ([(id: String, origin: VersionLabel?)](), false)
        do {
            try pages.history(of: name, count: 200) { entry in
                let stored = try SourceVersion(entry: entry)
                isFound = isFound || stored.label.id == known
                if !isFound {
                    newer.append((stored.label.id, stored.resource.map(MigratedForm.label)))
                }
            }
        } catch let refusal as BundlePages.Refusal where refusal.status == 403 {
            return refusal.description
        }
        guard isFound || known.isEmpty else {
            return "the target has lost version \(known); if it was restored, use a new --state"
        }
        for (id, origin) in newer.reversed() {
            while try !state.head(name).exists, let row = try state.next(of: name), row.isDeletion {
                try finish([(row, nil)])
            }
            if let row = try state.next(of: name),
                row.isDeletion ? origin == nil : origin == row.label
            {
                try finish([(row, id)])
                continue
            }
            // With nothing left to write, the comparison reports it.
            guard try state.next(of: name) != nil else { return nil }
            guard options.overwritten.contains(name) else {
                return
                    "version \(id) was written at the target; to replace it, pass --overwrite \(name)"
            }
            var head = try state.head(name)
            (head.target, head.exists) = (id, origin != nil)
            try state.rows.write([("head \(name)", head.json), ("target \(name) \(id)", .null)])
        }
        return nil
    }
}
