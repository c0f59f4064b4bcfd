import FHIRCore
import JSON

/// Transaction entries that are stored together or not at all: one resource, or a whole
/// transaction Bundle.
struct ImportUnit: Sendable {
    var origin: Origin
    /// The entries as JSON, separated by commas.
    var entries: [UInt8]
    /// The target of each entry. Units with a common target are written in input order.
    var targets: [String]
    var isTransaction = false

    init(origin: Origin, entries: [UInt8], targets: [String], isTransaction: Bool) {
        self.origin = origin
        self.entries = entries
        self.targets = targets
        self.isTransaction = isTransaction
    }

    private init(_ origin: Origin, _ entries: [JSONValue], isTransaction: Bool = false) {
        self.init(
            origin: origin,
            entries: Array(JSONValue.array(entries).serialized().dropFirst().dropLast()),
            targets: entries.map {
                let request = $0["request"]
                return (request?["url"]?.string ?? "") + (request?["ifNoneExist"]?.string ?? "")
            }, isTransaction: isTransaction)
    }

    /// Converts a document to writes that can be repeated without creating duplicates.
    static func units(of document: Document, notify: NoticeHandler) -> [ImportUnit] {
        let (value, origin) = (document.value, document.origin)
        do {
            guard value["resourceType"] == "Bundle", let kind = value["type"]?.string,
                ["transaction", "batch", "collection", "searchset"].contains(kind)
            else { return [ImportUnit(origin, [try put(value, fullURL: nil)])] }
            guard let entries = (value["entry"] ?? []).array else {
                throw ToolError("Bundle.entry is not an array")
            }
            guard !entries.isEmpty else {
                notify(Notice(.skipped, origin, "the Bundle has no entries"))
                return []
            }
            guard kind == "transaction" else {
                return independent(entries, isBatch: kind == "batch", origin, notify)
            }
            var seen: [String: Int] = [:]
            // The server reports a malformed entry, with its position.
            let writes = entries.map { (try? repeatable($0, seen: &seen)) ?? $0 }
            return [ImportUnit(origin, writes, isTransaction: true)]
        } catch {
            notify(Notice(.error, origin, "\(error)"))
            return []
        }
    }

    /// References between the entries are resolved here, since the entries may be sent apart.
    private static func independent(
        _ entries: [JSONValue], isBatch: Bool, _ bundle: Origin, _ notify: NoticeHandler
    ) -> [ImportUnit] {
        var resolver = ReferenceResolver()
        var seen: [String: Int] = [:]
        var writes: [(origin: Origin, fullURL: String?, entry: JSONValue)] = []
        for (index, entry) in entries.enumerated() {
            let origin = Origin(file: bundle.file, line: bundle.line, entry: index)
            let fullURL = entry["fullUrl"]?.string
            if entry["search"]?["mode"] == "outcome"
                || isBatch && ["GET", "HEAD"].contains(entry["request"]?["method"])
            {
                notify(Notice(.skipped, origin, "the entry has nothing to store"))
                continue
            }
            do {
                let write =
                    try isBatch
                    ? repeatable(entry, seen: &seen) : put(entry["resource"], fullURL: fullURL)
                writes.append((origin, fullURL, write.setting("fullUrl", to: nil)))
                guard let fullURL, write["request"]?["method"] == "PUT",
                    let url = write["request"]?["url"]?.string, !url.contains("?")
                else { continue }
                let version = entry["resource"]?["meta"]?["versionId"]?.string ?? ""
                resolver.add(
                    fullURL: fullURL, .init(identity: url, sentVersion: version, version: version))
            } catch {
                notify(Notice(.error, origin, "\(error)"))
            }
        }
        return writes.map { write in
            var resource = write.entry["resource"]
            if var resolved = resource {
                resolver.resolve(&resolved, fullURL: write.fullURL)
                resource = resolved
            }
            return ImportUnit(write.origin, [write.entry.setting("resource", to: resource)])
        }
    }

    /// Turns a plain create into an update. A conditional create is repeatable as it is.
    ///
    /// - Parameter seen: counts equal entries without a fullUrl, which stay distinct resources.
    private static func repeatable(_ entry: JSONValue, seen: inout [String: Int]) throws
        -> JSONValue
    {
        guard let request = entry["request"], request["method"] == "POST",
            request["ifNoneExist"] == nil, let url = request["url"]?.string,
            !url.contains("?"), !url.contains("$")
        else { return entry }
        let (type, resource) = try typed(entry["resource"])
        guard url.split(separator: "/").last == type[...] else { return entry }
        var id = try derivedID(resource, fullURL: entry["fullUrl"]?.string)
        if entry["fullUrl"] == nil {
            let earlier = seen[id, default: 0]
            seen[id] = earlier + 1
            if earlier > 0 { id += "-\(earlier)" }
        }
        return entry.setting("resource", to: resource.withID(id))
            .setting("request", to: ["method": "PUT", "url": .string("\(type)/\(id)")])
    }

    private static func put(_ value: JSONValue?, fullURL: String?) throws -> JSONValue {
        let (type, resource) = try typed(value)
        let given = try resource["id"] ?? .string(derivedID(resource, fullURL: fullURL))
        guard let id = given.string, isValidID(id) else {
            throw ToolError("id must be a string of 1 to 64 letters, digits, hyphens and dots")
        }
        return [
            "resource": resource.withID(id),
            "request": ["method": "PUT", "url": .string("\(type)/\(id)")],
        ]
    }

    private static func derivedID(_ resource: JSONValue, fullURL: String?) throws -> String {
        try (fullURL.map(JSONValue.string) ?? resource).derivedID()
    }

    private static func typed(_ value: JSONValue?) throws -> (String, JSONValue) {
        guard let value else { throw ToolError("the entry has no resource") }
        guard let type = value["resourceType"]?.string else {
            throw ToolError("not a FHIR resource: resourceType is missing")
        }
        guard ResourceType.exists(type[...]) else {
            throw ToolError("resourceType '\(type.prefix(64))' is not a type of FHIR R4")
        }
        return (type, value)
    }
}
