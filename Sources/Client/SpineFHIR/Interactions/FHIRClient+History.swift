extension FHIRClient {
    /// The versions that retention has kept, newest first: of one resource, of a type, or without a type of the whole base.
    ///
    /// - Parameter query: `_since`, `_at`, and `_count` for the size of the pages.
    public func history<Resource: Decodable>(
        _ type: String? = nil, id: String? = nil, query: FHIRQuery = FHIRQuery(),
        as: Resource.Type = FHIRJSON.self
    ) -> FHIRHistory<Resource> {
        FHIRHistory(client: self, type: type, id: id, query: query)
    }
}

/// One version of a resource.
public struct FHIRHistoryEntry<Resource> {
    /// The resource's type.
    public var type: String
    /// Its id.
    public var id: String
    /// The version.
    public var version: String
    /// When it was written, as a FHIR `instant`.
    public var time: String
    /// `POST`, `PUT`, `PATCH` or `DELETE`.
    public var method: String
    /// nil for a deletion.
    public var resource: Resource?
}

extension FHIRHistoryEntry: Sendable where Resource: Sendable {}

extension FHIRHistoryEntry where Resource: Decodable {
    init(_ entry: FHIRJSON) throws(FHIRError) {
        let (content, request, response) = (entry["resource"], entry["request"], entry["response"])
        let path = (request["url"].string ?? "").split(separator: "/").map(String.init)
        guard let type = path.first, let id = content["id"].string ?? path.dropFirst().first,
            let tag = response["etag"].string, let time = response["lastModified"].string,
            let method = request["method"].string
        else { throw .missing("id, version and time of an entry") }
        self.init(
            type: type, id: id, version: URLText.version(inEntityTag: tag), time: time,
            method: method)
        if !content.isNull { resource = try content.decode(as: Resource.self) }
    }
}

/// One page of a history. It may be short or empty without being the last.
public struct FHIRHistoryPage<Resource> {
    /// Newest first.
    public var versions: [FHIRHistoryEntry<Resource>]
    /// The server's warnings. One may say that versions are withheld during a recovery.
    public var warnings: [String]
}

extension FHIRHistoryPage: Sendable where Resource: Sendable {}

/// The pages of a history. Each is fetched when it is needed, from any endpoint.
public struct FHIRHistory<Resource: Decodable>: AsyncSequence, Sendable {
    let client: FHIRClient
    let type: String?
    let id: String?
    let query: FHIRQuery

    /// Starts at the newest version.
    public func makeAsyncIterator() -> AsyncIterator { AsyncIterator(history: self) }

    private func start() throws(FHIRError) -> PageCursor {
        var path = "_history"
        if id != nil {
            path = "\(try URLText.instance(type, id))/_history"
        } else if type != nil {
            path = "\(try URLText.type(type))/_history"
        }
        return PageCursor(path: path, query: query.encoded)
    }

    /// A position in a history.
    public struct AsyncIterator: AsyncIteratorProtocol {
        let history: FHIRHistory
        var cursor: PageCursor?

        /// The next page. After an error, another call asks for the same page again.
        public mutating func next() async throws(FHIRError) -> FHIRHistoryPage<Resource>? {
            if cursor == nil { cursor = try history.start() }
            guard var advanced = cursor, let bundle = try await advanced.next(history.client) else {
                return nil
            }
            let versions = try bundle["entry"].elements.map { entry throws(FHIRError) in
                try FHIRHistoryEntry<Resource>(entry)
            }
            let notes = bundle["entry"].elements.flatMap {
                FHIRIssue.warnings(in: $0["response"]["outcome"])
            }
            cursor = advanced
            return FHIRHistoryPage(versions: versions, warnings: advanced.warnings + notes)
        }
    }
}
