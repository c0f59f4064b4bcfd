import FHIRCore
import JSON
import NIOHTTP1
import OutgoingHTTP

/// Copies a running server's history into the state.
final class SourceServer {
    private let pages: BundlePages
    private let state: MigrationState
    private let options: Migration.Options
    private let report: MigrationReport
    private let types: [String]
    /// Its pages show one moment, and it commits in the order of its timestamps, so its history skips nothing.
    private let isConsistent: Bool
    /// The time of the last entry that had one.
    private var moment = Int.max
    /// Changes with each page of the history, after which a resource may be worth fetching again.
    private var epoch = JSONValue.null

    init(
        _ servers: Servers, _ state: MigrationState, _ options: Migration.Options,
        _ report: MigrationReport
    ) throws {
        pages = BundlePages(client: FHIRClient(servers), aliases: options.aliases.map(\.url))
        (self.state, self.options, self.report) = (state, options, report)
        let response = try pages.client.send(.GET, "metadata")
        guard let statement = response.json, let release = statement["fhirVersion"]?.string else {
            throw ToolError("--from has no CapabilityStatement: \(response.cause)")
        }
        guard release.hasPrefix("4.0") else {
            throw ToolError("the source serves FHIR \(release.prefix(20)); only R4 can be migrated")
        }
        types = (statement["rest"]?.array?.first?["resource"]?.array ?? []).filter {
            ($0["interaction"]?.array ?? []).contains { $0["code"] == "search-type" }
        }.compactMap { $0["type"]?.string }.filter { ResourceType.exists($0) }
        isConsistent = ["Blaze", "spine-record-store"].contains(
            statement["software"]?["name"]?.string ?? "")
        try state.bind("source", to: servers)
        for base in servers.bases { try state.add(base: base.url) }
    }

    /// Reads the versions since the last call, or all of them. An interrupted call continues at its page.
    func readChanges() throws {
        if let saved = try state.rows.value("page")?.strings, saved.count == 2 {
            // The link may have expired.
            do { try readChanges(at: saved[0], began: Int(saved[1])) } catch is BundlePages.Refusal
            {}
        }
        var path = "_history?_count=\(options.pageSize)"
        if let since = Int(try state.rows.value("since")?.string ?? "") {
            let start = UInt64(max(0, since - Int(options.overlapSeconds * 1e6)))
            path += "&_since=" + escaped(Moment.instant(microseconds: start).prefix(19) + "Z")
        }
        try readChanges(at: path, began: nil)
    }

    private func readChanges(at path: String, began: Int?) throws {
        var began = began
        moment = .max
        try pages.read(path) { page in
            // By the source's clock.
            if began == nil, let date = page.headers.first(name: "Date").flatMap(HTTPDate.parse) {
                began = Int(date)
            } else if began == nil {
                began = try page.entries.compactMap {
                    try SourceVersion(entry: $0).label.microseconds
                }.max()
            }
            try add(page)
            let time = began.map { String($0) } ?? ""
            try state.rows.set("page", page.next.map { JSONValue(strings: [$0, time]) })
        }
        try state.placeDeletions()
        if let began { try state.rows.set("since", .string(String(began))) }
    }

    /// Reads the whole source again, and checks its history against its searches. This finds versions that were committed
    /// late, skipped between pages, changed in place or erased.
    func readAll() throws {
        (state.reading, state.seen, moment) = (MigrationState.newID(), 0, .max)
        let reading = JSONValue.string(String(state.reading))
        var (total, searched) = (Int?.none, Set<Substring>())
        // With other page boundaries than before.
        try pages.read("_history?_count=\(max(1, options.pageSize - 1))") { page in
            total = total ?? page.total
            try add(page)
        }
        try state.placeDeletions()
        for type in types {
            do {
                try pages.read("\(type)?_elements=id&_count=\(options.pageSize)") { page in
                    for entry in page.entries {
                        let found = try SourceVersion(entry: entry)
                        try state.rows.set("listed \(found.name)", reading)
                        if try state.version(of: found.name, id: found.label.id) == nil {
                            try fetch(found.name)
                        }
                    }
                }
                searched.insert(type[...])
            } catch let refusal as BundlePages.Refusal where 400..<500 ~= refusal.status {
                if refusal.status == 401 { throw refusal }
                // The history may leave out a type that the token does not cover.
                report.add(refusal.status == 403 ? .difference : .remark, type, "\(refusal)")
            }
        }
        try state.forEachVersion { row, isNewest in
            let isExpected =
                isNewest && !row.isDeletion && searched.contains(row.name.prefix { $0 != "/" })
            if try row.seen != state.reading
                || isExpected && state.rows.value("listed \(row.name)") != reading
            {
                try fetch(row.name)
            }
        }
        try fillGaps()
        if let total, total > state.seen {
            report.add(
                .difference, "source",
                "its history counts \(total) versions, but its pages held \(state.seen); run again with another --page-size"
            )
        }
    }

    /// A version cannot be inserted into the target's history later. So this fetches the history of each resource that has a
    /// pending version with no known predecessor, or that a pending version links to and the state lacks.
    func fillGaps() throws {
        guard !isConsistent else { return }
        var before: Int
        repeat {
            before = state.added
            try state.rows.forEach("queue ") { _, key in
                guard let row = try state.version(key.string ?? ""),
                    try state.rows.value("checked \(row.key)") == nil
                else { return }
                let previous = row.label.number.map { String($0 - 1) } ?? "none"
                if try previous != "0" && state.version(of: row.name, id: previous) == nil {
                    try fetch(row.name)
                }
                for link in ResourceAddress.all(in: try state.body(row) ?? .null)
                where state.isLocal(link) {
                    let known =
                        try link.version.map { try state.version(of: link.name, id: $0) }
                        ?? state.version(of: link.name, after: "")
                    if known == nil { try fetch(link.name) }
                }
                try state.rows.set("checked \(row.key)", 1)
            }
        } while state.added > before
    }

    private func fetch(_ name: String) throws {
        guard try state.rows.value("fetched \(name)") != epoch else { return }
        moment = .max
        try pages.history(of: name, count: options.pageSize) { try add(entry: $0) }
        try state.placeDeletions()
        try state.rows.set("fetched \(name)", epoch)
    }

    private func add(_ page: BundlePages.Page) throws {
        epoch = .string(String(MigrationState.newID()))
        for warning in page.warnings { report.addOnce(.deviation, "source", warning) }
        let before = state.seen
        for entry in page.entries { try add(entry: entry) }
        if state.seen > before { report.progress("\(state.seen) versions read") }
        try state.checkpoint()
    }

    private func add(entry: JSONValue) throws {
        do {
            try state.add(entry: entry, near: &moment, file: nil)
        } catch let error as ToolError {
            throw ToolError("the source's history cannot be migrated: \(error)")
        }
    }
}
