import SpineFHIR
import FHIRCore
import JSON
import NIOHTTP1
import OutgoingHTTP

/// Copies a running server's history into the state. If the server has no history of the whole system, searches find the
/// resources, and the history of each is read.
final class SourceServer {
    /// Older releases of Medplum give this many versions of a resource, whatever is asked.
    private static let medplumPageSize = 100
    /// From this total on, Medplum estimates.
    private static let medplumCountMax = 1_000_000

    let content: SourceContent
    private let pages: BundlePages
    private let state: MigrationState
    private let options: Migration.Options
    private let report: MigrationReport
    /// The types that it can search, R4's or its own.
    private let types: [String]
    private let promisesSystemHistory: Bool
    private var hasSystemHistory = true
    /// Its pages show one moment, and it commits in the order of its timestamps, so its history skips nothing.
    private let isConsistent: Bool
    /// The time of the last entry that had one.
    private var moment = Int.max
    /// Changes with each page of the history, after which a resource may be worth fetching again.
    private var epoch = JSONValue.string(String(MigrationState.newID()))

    init(
        _ servers: Servers, _ state: MigrationState, _ options: Migration.Options,
        _ report: MigrationReport
    ) throws {
        pages = BundlePages(client: servers, aliases: options.aliases.map(\.url))
        (self.state, self.options, self.report) = (state, options, report)
        let response = try pages.client.send(.GET, "metadata")
        guard let statement = response.json, let release = statement["fhirVersion"]?.string else {
            throw ToolError("--from has no CapabilityStatement: \(response.cause)")
        }
        guard release.hasPrefix("4.0") else {
            throw ToolError("the source serves FHIR \(release.prefix(20)); only R4 can be migrated")
        }
        let (rest, software) = (
            statement["rest"]?.array?.first, statement["software"]?["name"]?.string ?? ""
        )
        types = (rest?["resource"]?.array ?? []).filter {
            ($0["interaction"]?.array ?? []).contains { $0["code"] == "search-type" }
        }.compactMap { $0["type"]?.string }.filter { $0.allSatisfy { $0.isASCII && $0.isLetter } }
        promisesSystemHistory = (rest?["interaction"]?.array ?? []).contains {
            $0["code"] == "history-system"
        }
        isConsistent = ["Blaze", "spine-record-store"].contains(software)
        content = SourceContent(
            client: pages.client, state: state, software: software)
        try state.bind("source", to: servers)
        for base in servers.bases { try state.add(base: base.url) }
    }

    /// Reads the versions since the last call, or all of them. An interrupted call continues at its page.
    func readChanges() throws {
        try state.rows.forEach("partial ") { name, isCut in
            if isCut != true { try fetch(name) }
        }
        if let saved = try state.rows.value("page")?.strings, saved.count == 2 {
            // The link may have expired.
            do { try readChanges(at: saved[0], began: Int(saved[1])) } catch is BundlePages.Refusal
            {}
        }
        let since = Int(try state.rows.value("since")?.string ?? "").map { since in
            let start = UInt64(max(0, since - Int(options.overlapSeconds * 1e6)))
            return escaped(Moment.instant(microseconds: start).prefix(19) + "Z")
        }
        do {
            if hasSystemHistory {
                let filter = since.map { "&_since=\($0)" } ?? ""
                return try readChanges(
                    at: "_history?_count=\(options.pageSize)\(filter)", began: nil)
            }
        } catch let refusal as BundlePages.Refusal
            where [400, 404, 405, 422, 501].contains(refusal.status) && !promisesSystemHistory
            && !types.isEmpty
        {
            hasSystemHistory = false
        }
        try searchChanges(since: since)
    }

    private func searchChanges(since: String?) throws {
        renewEpoch()
        var began: Int?
        for type in types where ResourceType.exists(type) {
            // The final reading reports a refusal.
            _ = try search(type, filter: since.map { "&_lastUpdated=ge\($0)" } ?? "") { page in
                began =
                    began
                    ?? page.headers.first(name: "Date").flatMap(HTTPDate.parse).map { Int($0) }
            }
        }
        if let began { try state.rows.set("since", .string(String(began))) }
    }

    /// Fetches the history of each match whose version the state lacks.
    ///
    /// - Returns: why the source does not search the type, or nil.
    private func search(_ type: String, filter: String = "", _ visit: (BundlePages.Page) -> Void)
        throws -> BundlePages.Refusal?
    {
        // Medplum pages by a cursor only in this order, and from 20 a page. Otherwise it stops after 10,000.
        let paging =
            hasSystemHistory
            ? "\(options.pageSize)" : "\(max(20, options.pageSize))&_sort=_lastUpdated"
        do {
            try pages.read("\(type)?_elements=id&_count=\(paging)\(filter)") { page in
                visit(page)
                for text in page.warnings where !hasSystemHistory {
                    report.addOnce(.deviation, "source", text)
                }
                for entry in page.entries where ResourceType.exists(type) {
                    let found = try SourceVersion(entry: entry)
                    try state.noteListed(found.name, version: found.label.id)
                    if try state.version(of: found.name, id: found.label.id) == nil {
                        try fetch(found.name)
                    }
                }
            }
            return nil
        } catch let refusal as BundlePages.Refusal
            where 400..<500 ~= refusal.status && refusal.status != 401
        {
            return refusal
        }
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
        renewEpoch()
        var total: Int?
        if hasSystemHistory {
            // With other page boundaries than before.
            try pages.read("_history?_count=\(max(1, options.pageSize - 1))") { page in
                total = total ?? page.total
                try add(page)
            }
            try state.placeDeletions()
        } else {
            report.add(
                .deviation, "source",
                "it has no history of the whole system, so searches found its resources. A resource that was deleted "
                    + "before they saw it is copied only if another links to it")
        }
        for type in types where !hasSystemHistory || ResourceType.exists(type) { try list(type) }
        try state.forEachVersion { row, isNewest in
            let isExpected =
                try isNewest && !row.isDeletion
                && state.listedVersion(of: String(row.name.prefix { $0 != "/" })) != nil
            if try row.seen != state.reading
                || isExpected && state.listedVersion(of: row.name) == nil
            {
                try fetch(row.name)
            }
        }
        try state.rows.forEach("partial ") { name, _ in try fetch(name) }
        try fillGaps()
        try state.rows.forEach("partial ") { name, _ in
            report.add(
                .difference, name,
                "the source gives only the newest part of its history; upgrade the source, and migrate into a new base"
            )
        }
        if let total, total > state.seen {
            report.add(
                .difference, "source",
                "its history counts \(total) versions, but its pages held \(state.seen); run again with another --page-size"
            )
        }
    }

    private func list(_ type: String) throws {
        var count = 0
        let refusal = try search(type) { count += $0.entries.count }
        guard ResourceType.exists(type) else {
            if count > 0 {
                report.add(
                    .deviation, type, "R4 has no such type, so \(count) resources were not copied")
            }
            return
        }
        if let refusal {
            if !hasSystemHistory, type == "Binary", refusal.status != 403 {
                return report.add(
                    .remark, type,
                    "the source cannot list them, so only those with a link were copied")
            }
            // The history may leave out a type that the token does not cover.
            let isLost = refusal.status == 403 || !hasSystemHistory
            return report.add(isLost ? .difference : .remark, type, "\(refusal)")
        }
        try state.noteListed(type)
        // Without a system history, only a count can show that the pages skipped a resource.
        guard !hasSystemHistory,
            let total = try content.get("\(type)?_summary=count&_total=accurate").json?.bundleTotal,
            total > count, !content.isMedplum || total < Self.medplumCountMax
        else { return }
        report.add(
            .difference, type,
            "the source counts \(total), but its pages held \(count); run again with another --page-size"
        )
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
                if hasSystemHistory,
                    try previous != "0" && state.version(of: row.name, id: previous) == nil
                {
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
        // After a crash, the newest versions must not be written without the older ones.
        try state.rows.set("partial \(name)", false)
        let isWhole: Bool
        do {
            isWhole = try pages.history(
                of: name, count: content.isMedplum ? Self.medplumPageSize : options.pageSize,
                mayStopSilently: content.isMedplum
            ) { try add(entry: $0) }
        } catch let refusal as BundlePages.Refusal {
            // A caller would take it for the refusal of its own pages.
            throw ToolError(refusal.description)
        }
        try state.placeDeletions()
        try state.rows.write([
            ("fetched \(name)", epoch), ("partial \(name)", isWhole ? nil : true),
        ])
        report.progress("\(state.seen) versions read")
        try state.checkpoint()
    }

    private func renewEpoch() { epoch = .string(String(MigrationState.newID())) }

    private func add(_ page: BundlePages.Page) throws {
        renewEpoch()
        for warning in page.warnings { report.addOnce(.deviation, "source", warning) }
        let before = state.seen
        for entry in page.entries { try add(entry: entry) }
        if state.seen > before { report.progress("\(state.seen) versions read") }
        try state.checkpoint()
    }

    private func add(entry: JSONValue) throws {
        do {
            try state.add(
                entry: content.completed(entry: entry), inHistory: true, near: &moment, file: nil)
        } catch let error as ToolError {
            throw ToolError("the source's history cannot be migrated: \(error)")
        }
    }
}
