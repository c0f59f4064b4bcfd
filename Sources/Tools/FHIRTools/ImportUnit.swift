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
    /// Set if the unit is a version from a server's history or export.
    var label: VersionLabel?
    /// Sent in place of the one entry, which lacks its `data`.
    var binary: LongBinary?

    /// Whether it needs a request of its own.
    var isAlone: Bool { isTransaction || binary != nil }

    /// The resource of an update that may fit into a request only without a Bundle, and without what a read has added.
    var bareResource: [UInt8]? {
        guard !isTransaction, entries.count > LongBinary.lineBytesMax,
            let entry = try? JSONParser.parse(entries),
            entry["request"] == ["method": "PUT", "url": .string(targets[0])],
            var resource = entry["resource"]?.object
        else { return nil }
        if var meta = resource["meta"]?.object {
            (meta["versionId"], meta["lastUpdated"]) = (nil, nil)
            resource["meta"] = meta.members.isEmpty ? nil : .object(meta)
        }
        return JSONValue.object(resource).serialized()
    }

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

    /// A longer line is written anew, in case its white space would take it over a limit of the server.
    private static let verbatimBytesMax = 64 << 10

    /// A line that has its id is sent as it is.
    private init(storing document: Document) throws {
        let (entry, line) = (try Self.put(document.value), document.lineText)
        if let binary = document.binary {
            self.init(document.origin, [entry])
            self.binary = binary
            return
        }
        guard 1...Self.verbatimBytesMax ~= line.count, document.value["id"] != nil,
            let url = entry["request"]?["url"]?.string
        else {
            self.init(document.origin, [entry])
            return
        }
        var bytes: [UInt8] = []
        bytes.reserveCapacity(line.count + url.utf8.count + 64)
        // A valid type and id need no escapes.
        bytes += #"{"request":{"method":"PUT","url":""#.utf8
        bytes += url.utf8
        bytes += #""},"resource":"#.utf8
        bytes += line
        bytes.append(UInt8(ascii: "}"))
        self.init(origin: document.origin, entries: bytes, targets: [url], isTransaction: false)
    }

    private init(_ origin: Origin, version: SourceVersion) throws {
        let deletion: JSONValue = ["request": ["method": "DELETE", "url": .string(version.name)]]
        self.init(origin, [try version.resource.map(Self.put) ?? deletion])
        label = version.label
    }

    private func labelled(as resource: JSONValue?) -> ImportUnit {
        let label = VersionLabel(of: resource)
        var unit = self
        unit.label = label.isEmpty ? nil : label
        return unit
    }

    /// Converts a document to writes that can be repeated without creating duplicates.
    static func units(of document: Document, versions: BundleIDs.Versions, notify: NoticeHandler)
        throws -> [ImportUnit]
    {
        let (value, origin) = (document.value, document.origin)
        var serverFailure: (any Error)?
        do {
            if SourceVersion.isDeletionMarker(value) {
                return [try ImportUnit(origin, version: SourceVersion(entry: ["resource": value]))]
            }
            guard let kind = document.carrierType
            else { return [try ImportUnit(storing: document).labelled(as: value)] }
            guard let entries = (value["entry"] ?? []).array else {
                throw ToolError("Bundle.entry is not an array")
            }
            guard !entries.isEmpty else {
                notify(Notice(.skipped, origin, "the Bundle has no entries"))
                return []
            }
            if kind == "history" { return try history(entries, origin) }
            let created = entries.indices.filter {
                kind == "transaction" || kind == "batch"
                    ? isPlainCreate(entries[$0]) : hasNoID(entries[$0])
            }
            let ids = try BundleIDs(entries, created: created) { name in
                do { return try versions(name) } catch {
                    serverFailure = error
                    throw error
                }
            }
            guard kind == "transaction" else {
                return independent(entries, ids, isBatch: kind == "batch", origin, notify)
            }
            // The server reports a malformed entry, with its position.
            let writes = entries.indices.map {
                repeatable(entries[$0], at: $0, ids, isAlone: false)
            }
            return [ImportUnit(origin, writes, isTransaction: true)]
        } catch {
            if let serverFailure { throw serverFailure }
            notify(Notice(.error, origin, "\(error)"))
            return []
        }
    }

    /// A malformed entry fails the whole Bundle, since it may supersede another.
    private static func history(_ entries: [JSONValue], _ bundle: Origin) throws -> [ImportUnit] {
        var newer: SourceVersion?
        return try entries.indices.filter { !entries[$0].isOutcomeEntry }.map { index in
            do {
                var version = try SourceVersion(entry: entries[index], inHistory: true)
                // Its time is rounded up, and must not pass that of a resource's return.
                if version.isOrderedByPosition, let newer, newer.name == version.name,
                    let time = newer.label.microseconds,
                    newer.label.isOlder(than: version.label) != false
                {
                    version.label.time = Moment.instant(microseconds: UInt64(clamping: time - 1000))
                }
                newer = version
                guard !version.label.isEmpty else {
                    throw ToolError("it has no version id or time")
                }
                return try ImportUnit(
                    Origin(file: bundle.file, line: bundle.line, entry: index), version: version)
            } catch {
                throw ToolError("the history was not stored: Bundle.entry[\(index)]: \(error)")
            }
        }
    }

    /// References between the entries are resolved here, since the entries may be sent apart.
    private static func independent(
        _ entries: [JSONValue], _ ids: BundleIDs, isBatch: Bool, _ bundle: Origin,
        _ notify: NoticeHandler
    ) -> [ImportUnit] {
        var resolver = ReferenceResolver()
        var writes: [(origin: Origin, fullURL: String?, entry: JSONValue)] = []
        for (index, entry) in entries.enumerated() {
            let origin = Origin(file: bundle.file, line: bundle.line, entry: index)
            let fullURL = entry["fullUrl"]?.string
            if entry.isOutcomeEntry
                || isBatch && ["GET", "HEAD"].contains(entry["request"]?["method"])
            {
                notify(Notice(.skipped, origin, "the entry has nothing to store"))
                continue
            }
            do {
                let write =
                    try isBatch
                    ? repeatable(entry, at: index, ids, isAlone: true)
                    : put(entry["resource"].map { _ in ids.resource(index, isAlone: true) })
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
                .labelled(as: isBatch ? nil : resource)
        }
    }

    private static func isPlainCreate(_ entry: JSONValue) -> Bool {
        guard let request = entry["request"], request["method"] == "POST",
            request["ifNoneExist"] == nil, let url = request["url"]?.string,
            !url.contains("?"), !url.contains("$"), let (type, _) = try? typed(entry["resource"])
        else { return false }
        return url.split(separator: "/").last == type[...]
    }

    private static func hasNoID(_ entry: JSONValue) -> Bool {
        (try? typed(entry["resource"])) != nil && entry["resource"]?["id"] == nil
            && entry["search"]?["mode"] != "outcome"
    }

    /// Turns a plain create into an update. A conditional create is repeatable as it is.
    private static func repeatable(
        _ entry: JSONValue, at index: Int, _ ids: BundleIDs, isAlone: Bool
    )
        -> JSONValue
    {
        guard entry["resource"] != nil else { return entry }
        let resource = ids.resource(index, isAlone: isAlone)
        let write = entry.setting("resource", to: resource)
        guard let id = ids.ids[index], let type = resource["resourceType"]?.string else {
            return write
        }
        return write.setting("request", to: ["method": "PUT", "url": .string("\(type)/\(id)")])
    }

    /// A resource without an id gets a hash of its content.
    static func identified(_ value: JSONValue?) throws -> (type: String, id: String, JSONValue) {
        let (type, resource) = try typed(value)
        let given = try resource["id"] ?? .string(resource.derivedID())
        guard let id = given.string, ResourceID.isValid(id) else {
            throw ToolError("id must be a string of 1 to 64 letters, digits, hyphens and dots")
        }
        return (type, id, resource)
    }

    private static func put(_ value: JSONValue?) throws -> JSONValue {
        let (type, id, resource) = try identified(value)
        return [
            "resource": resource.withID(id),
            "request": ["method": "PUT", "url": .string("\(type)/\(id)")],
        ]
    }

    private static func typed(_ value: JSONValue?) throws -> (String, JSONValue) {
        guard let value else { throw ToolError("the entry has no resource") }
        guard let type = value["resourceType"]?.string else {
            throw ToolError("not a FHIR resource: resourceType is missing")
        }
        guard ResourceType.exists(type) else {
            throw ToolError("resourceType '\(type.prefix(64))' is not a type of FHIR R4")
        }
        return (type, value)
    }
}
