import FHIRCore
import JSON

/// The version id and time that a server gave to a version. Either may be empty.
struct VersionLabel: Equatable, Sendable {
    var id = ""
    var time = ""

    var isEmpty: Bool { id.isEmpty && time.isEmpty }
    /// Microsoft's server gives negative ids to old versions that it imported late, so only positive ids have an order.
    var number: Int? { Int(id).flatMap { $0 > 0 ? $0 : nil } }
    var microseconds: Int? { DateInterval(time).map { Int($0.lower) } }

    /// Nil if the labels do not tell.
    func isOlder(than other: VersionLabel) -> Bool? {
        if let number, let others = other.number { return number < others }
        if let own = microseconds, let others = other.microseconds, own != others {
            return own < others
        }
        return id == other.id ? false : nil
    }
}

extension VersionLabel {
    init(of resource: JSONValue?) {
        let meta = resource?["meta"]
        self.init(id: meta?["versionId"]?.string ?? "", time: meta?["lastUpdated"]?.string ?? "")
        // As in Microsoft's documentation.
        if case .number(let digits)? = meta?["versionId"] { id = digits }
    }

    /// Of `Bundle.entry.response`.
    init(response: JSONValue?) {
        let tag = (response?["etag"]?.string ?? "").trimmingPrefix("W/")
        self.init(
            id: String(tag.filter { $0 != "\"" }), time: response?["lastModified"]?.string ?? "")
    }
}

/// A version or a deletion, as a server's history or export has it.
struct SourceVersion {
    /// `Type/id`.
    var name: String
    var label: VersionLabel
    /// Nil for a deletion.
    var resource: JSONValue?

    /// Microsoft's exports mark a deletion with an extension.
    static func isDeletionMarker(_ resource: JSONValue?) -> Bool {
        (resource?["meta"]?["extension"]?.array ?? []).contains {
            $0["url"] == "http://azurehealthcareapis.com/data-extensions/deleted-state"
                && $0["valueString"] == "soft-deleted"
        }
    }

    /// Reads a `Bundle.entry`. For a deletion, HAPI has the version in the URL and no time, and Microsoft's server has a
    /// resource without content.
    init(entry: JSONValue) throws {
        let sent = entry["resource"]
        let isDeletion = entry["request"]?["method"] == "DELETE" || Self.isDeletionMarker(sent)
        guard isDeletion || sent != nil else { throw ToolError("the entry has no resource") }
        let urls: [JSONValue?] = [entry["request"]?["url"], entry["fullUrl"]]
        let links = urls.compactMap { $0?.string }.compactMap { ResourceAddress($0) }
        if let type = sent?["resourceType"]?.string, let id = sent?["id"]?.string {
            guard ResourceType.exists(type), ResourceID.isValid(id) else {
                throw ToolError("'\(type.prefix(64))/\(id.prefix(80))' is not a type and id of R4")
            }
            name = "\(type)/\(id)"
        } else if isDeletion, let link = links.first {
            name = link.name
        } else {
            throw ToolError("resourceType or id is missing")
        }
        resource = isDeletion ? nil : sent
        let (own, outer) = (VersionLabel(of: sent), VersionLabel(response: entry["response"]))
        // A deletion's resource may be the version that it deleted.
        let labels = isDeletion ? [outer, own] : [own, outer]
        let ids: [String] = labels.map(\.id) + links.compactMap(\.version)
        label = VersionLabel(
            id: ids.first { !$0.isEmpty } ?? "",
            time: labels.map(\.time).first { !$0.isEmpty } ?? "")
        guard label.id.isEmpty || ResourceID.isValid(label.id),
            label.time.isEmpty || label.microseconds != nil
        else { throw ToolError("\(name) has a malformed version id or time") }
    }
}
