import NIOHTTP1

extension FHIRClient {
    /// Searches one type. Each page is fetched when it is needed, from any endpoint, and all show the state of the first.
    /// An unknown parameter is an error. `_count` sets the size of the pages.
    public func search<Resource: Decodable>(
        _ type: String, _ query: FHIRQuery = FHIRQuery(), as: Resource.Type = FHIRJSON.self
    ) -> FHIRPages<Resource> {
        FHIRPages(client: self, type: type, query: query)
    }
}

/// One page of a search. It may be short or empty without being the last.
public struct FHIRPage<Resource> {
    /// The resources that match.
    public var matches: [Resource]
    /// The resources that `_include` and `_revinclude` add.
    public var included: [FHIRJSON]
    /// The number of matches on all pages. A search with several pages has it only with `_total`.
    public var total: Int?
    /// The server's warnings.
    public var issues: [FHIRIssue]
}

extension FHIRPage: Sendable where Resource: Sendable {}

/// The pages of a search. Each iteration runs the search again.
public struct FHIRPages<Resource: Decodable>: AsyncSequence, Sendable {
    let client: FHIRClient
    let type: String
    let query: FHIRQuery

    /// The matches of all pages, one by one.
    public var matches: FHIRMatches<Resource> { FHIRMatches(pages: self) }

    /// Starts at the first page.
    public func makeAsyncIterator() -> AsyncIterator {
        AsyncIterator(client: client, cursor: PageCursor(path: type, query: query.encoded))
    }

    /// A position in a search.
    public struct AsyncIterator: AsyncIteratorProtocol {
        let client: FHIRClient
        var cursor: PageCursor

        /// The next page. After an error, another call asks for the same page again.
        ///
        /// - Throws: `gone` if too much has been written since the first page.
        public mutating func next() async throws(FHIRError) -> FHIRPage<Resource>? {
            _ = try URLText.type(cursor.path)
            var advanced = cursor
            guard let bundle = try await advanced.next(client) else { return nil }
            var page = FHIRPage<Resource>(
                matches: [], included: [], total: bundle["total"].int, issues: [])
            for entry in bundle["entry"].elements {
                switch entry["search"]["mode"].string {
                case "include": page.included.append(entry["resource"])
                case "outcome": page.issues += FHIRIssue.all(in: entry["resource"])
                default: page.matches.append(try entry["resource"].decode())
                }
            }
            cursor = advanced
            return page
        }
    }
}

/// The matches of a search, over all its pages.
public struct FHIRMatches<Resource: Decodable>: AsyncSequence, Sendable {
    let pages: FHIRPages<Resource>

    /// Starts at the first match.
    public func makeAsyncIterator() -> AsyncIterator {
        AsyncIterator(pages: pages.makeAsyncIterator())
    }

    /// A position in a search.
    public struct AsyncIterator: AsyncIteratorProtocol {
        var pages: FHIRPages<Resource>.AsyncIterator
        var rest: ArraySlice<Resource> = []

        /// The next match. After an error, another call continues at the same one.
        public mutating func next() async throws(FHIRError) -> Resource? {
            while rest.isEmpty, let page = try await pages.next() { rest = page.matches[...] }
            return rest.popFirst()
        }
    }
}

/// Follows `next` links. It takes only their query, so a response cannot send the caller's token to another host, and
/// any endpoint can serve the next page.
struct PageCursor: Sendable {
    let path: String
    /// nil after the last page.
    var query: String?
    var isFacade = false
    /// From the headers of the latest page.
    var warnings: [String] = []

    mutating func next(_ client: FHIRClient) async throws(FHIRError) -> FHIRJSON? {
        guard let current = query else { return nil }
        let target = current.isEmpty ? path : "\(path)?\(current)"
        let response = try await client.send(isFacade ? .facade(.GET, target) : .get(target))
        let bundle = response.body
        warnings = response.warnings
        guard bundle["resourceType"] == "Bundle" else { throw .missing("Bundle") }
        guard let link = bundle["link"].elements.first(where: { $0["relation"] == "next" }) else {
            query = nil
            return bundle
        }
        let following = (link["url"].string ?? "").drop { $0 != "?" }.dropFirst()
        guard URLText.isVisibleASCII(following), following != current else {
            throw FHIRError(.invalidResponse, "the link to the next page does not lead to one")
        }
        query = String(following)
        return bundle
    }
}
