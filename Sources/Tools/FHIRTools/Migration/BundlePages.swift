import SpineFHIR
import JSON
import NIOHTTP1

/// Follows the pages of a history or a search at one side of a migration.
struct BundlePages {
    struct Page {
        var entries: [JSONValue]
        var total: Int?
        /// Relative to the base.
        var next: String?
        var headers: HTTPHeaders
        /// The server's remarks, such as that it withheld something.
        var warnings: [String]
    }

    /// The first page was refused.
    struct Refusal: Error, CustomStringConvertible {
        var status: Int
        var description: String
    }

    let client: Servers
    /// Other names of the server. A link under one is requested from the client's own URLs.
    var aliases: [String] = []

    func read(_ start: String, _ body: (Page) throws -> Void) throws {
        let side = client.side
        var (next, count, landmark) = (String?.some(start), 0, start)
        while let path = next {
            let response = try client.send(.GET, path)
            guard response.status == 200, let bundle = response.json,
                bundle["resourceType"] == "Bundle"
            else {
                let cause = response.status == 200 ? "it is not a Bundle in JSON" : response.cause
                let text = "cannot read \(start.prefix { $0 != "?" }) at \(side.urlFlag): \(cause)"
                if count == 0 { throw Refusal(status: response.status, description: text) }
                throw ToolError(text)
            }
            let links = bundle["link"]?.array ?? []
            func link(_ relation: JSONValue) -> String? {
                links.first { $0["relation"] == relation }?["url"]?.string
            }
            // Our server's links start with --fhir-base-url, which may not be the URL in use.
            next = try link("next").map { url in
                side == .source
                    ? try relative(url)
                    : String(start.prefix { $0 != "?" } + url.drop { $0 != "?" })
            }
            // Brent's cycle detection.
            guard next != landmark else {
                throw ToolError("the pages at \(side.urlFlag) link to each other in a circle")
            }
            count += 1
            if count.nonzeroBitCount == 1 { landmark = next ?? "" }
            let entries = bundle["entry"]?.array ?? []
            let issues = entries.filter(\.isOutcomeEntry).flatMap {
                $0["resource"]?["issue"]?.array ?? []
            }
            try body(
                Page(
                    entries: entries.filter { !$0.isOutcomeEntry }, total: bundle.bundleTotal,
                    next: next, headers: response.headers,
                    warnings: response.headers["Warning"] + issues.compactMap(\.diagnostics)))
        }
    }

    /// Newest first. A resource that never existed has no entries. Medplum gives no link to the next page, so this goes on
    /// by `_offset` while the total promises more.
    ///
    /// - Parameter mayStopSilently: a full page without a total may not be the last.
    /// - Returns: false if the server has further entries, and does not give them.
    @discardableResult
    func history(
        of name: String, count: Int, mayStopSilently: Bool = false,
        _ body: (JSONValue) throws -> Void
    ) throws -> Bool {
        var (offset, newest) = (0, VersionLabel?.none)
        while true {
            let start = offset
            var (total, isRepeat) = (Int?.none, false)
            do {
                try read(
                    "\(name)/_history?_count=\(count)" + (start > 0 ? "&_offset=\(start)" : "")
                ) { page in
                    total = total ?? page.total
                    if offset == start, let first = page.entries.first {
                        let label = try SourceVersion(entry: first).label
                        (isRepeat, newest) = (label == newest, newest ?? label)
                    }
                    guard !isRepeat else { return }
                    try page.entries.forEach(body)
                    offset += page.entries.count
                }
            } catch let refusal as Refusal
                where (start == 0 ? [404, 410] : [400]).contains(refusal.status)
            {
                return start == 0
            }
            if isRepeat { return false }
            guard total.map({ $0 > offset }) ?? (mayStopSilently && offset - start == count) else {
                return true
            }
            if offset == start { return false }
        }
    }

    /// HAPI's links can have a query directly after the base.
    private func relative(_ url: String) throws -> String {
        for base in client.bases.map(\.url) + aliases
        where url.hasPrefix(base + "/") || url.hasPrefix(base + "?") {
            return String(url.dropFirst(base.count).trimmingPrefix("/"))
        }
        throw ToolError(
            "the source's next page is at \(url.prefix { $0 != "?" }.prefix(200)), which was not contacted; "
                + "if that is the source, give its base as --source-alias")
    }
}

extension JSONValue {
    var isOutcomeEntry: Bool { self["search"]?["mode"] == "outcome" }

    var bundleTotal: Int? {
        if case .number(let digits)? = self["total"] { Int(digits) } else { nil }
    }
}
