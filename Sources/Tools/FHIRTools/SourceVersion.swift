import FHIRCore
import JSON
import OutgoingHTTP

/// The version id and time that a server gave to a version. Either may be empty.
struct VersionLabel: Equatable, Sendable {
    var id = ""
    var time = ""

    var isEmpty: Bool { id.isEmpty && time.isEmpty }
    /// Microsoft's server gives negative ids to old versions that it imported late, so only positive ids have an order.
    var number: Int? { Int(id).flatMap { $0 > 0 ? $0 : nil } }
    var microseconds: Int? { DateInterval(time).map { Int($0.lower) } }

    func path(of name: String) -> String { id.isEmpty ? name : "\(name)/_history/\(id)" }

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
    /// A deletion whose label is too coarse to order it: it follows the next entry of its history.
    private(set) var isOrderedByPosition = false

    /// Microsoft's exports mark a deletion with an extension.
    static func isDeletionMarker(_ resource: JSONValue?) -> Bool {
        (resource?["meta"]?["extension"]?.array ?? []).contains {
            $0["url"] == "http://azurehealthcareapis.com/data-extensions/deleted-state"
                && $0["valueString"] == "soft-deleted"
        }
    }

    /// Whether the entry may be a deletion that does not say so. Microsoft's `$bulk-delete` leaves a resource without
    /// content, in an entry without a request.
    static func isBare(_ entry: JSONValue) -> Bool {
        guard let resource = entry["resource"]?.object, entry["request"]?["method"] != "DELETE"
        else { return false }
        let meta = resource["meta"]?.object?.members ?? []
        return resource.members.allSatisfy { ["resourceType", "id", "meta"].contains($0.name) }
            && meta.allSatisfy { ["versionId", "lastUpdated"].contains($0.name) }
    }

    static func isUnmarkedDeletion(_ entry: JSONValue) -> Bool {
        entry["request"]?["method"]?.string == nil && isBare(entry)
    }

    /// The last millisecond of the second in Medplum's "Deleted on Mon Jan 04 2027 13:04:38 GMT+0100 (…)".
    private static func deletionTime(in response: JSONValue?) -> String {
        let text = response?["outcome"]?["issue"]?.array?.first?.diagnostics ?? ""
        let words = text.trimmingPrefix("Deleted on ").split(separator: " ")
        guard words.count >= 6, let zone = Int16(words[5].trimmingPrefix("GMT")).map(Int64.init),
            let local = HTTPDate.parse(
                "\(words[0]), \(words[2]) \(words[1]) \(words[3]) \(words[4]) GMT")
        else { return "" }
        let time = local - (zone / 100 * 60 + zone % 100) * 60_000_000 + 999_000
        return Moment.instant(microseconds: UInt64(clamping: time))
    }

    /// Reads a `Bundle.entry`. For a deletion, HAPI has the version in the URL and no time, Microsoft's server has a
    /// resource without content, and Medplum has a GET with the status 410.
    init(entry: JSONValue, inHistory: Bool = false) throws {
        let urls: [JSONValue?] = [entry["request"]?["url"], entry["fullUrl"]]
        let links = urls.compactMap { $0?.string }.compactMap { ResourceAddress($0) }
        let isGone = entry["response"]?["status"]?.string?.hasPrefix("410") == true
        let isDeletion =
            isGone || entry["request"]?["method"] == "DELETE"
            || Self.isDeletionMarker(entry["resource"])
            || inHistory && Self.isUnmarkedDeletion(entry)
        // Microsoft's server shows a stored OperationOutcome as the entry's outcome.
        let isOutcome = !isDeletion && links.first?.name.hasPrefix("OperationOutcome/") == true
        let sent = entry["resource"] ?? (isOutcome ? entry["response"]?["outcome"] : nil)
        guard isDeletion || sent != nil else { throw ToolError("the entry has no resource") }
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
        if isGone, !label.id.isEmpty, label.number == nil, label.time.isEmpty {
            (label.time, isOrderedByPosition) = (Self.deletionTime(in: entry["response"]), true)
        }
        guard label.id.isEmpty || ResourceID.isValid(label.id),
            label.time.isEmpty || label.microseconds != nil
        else { throw ToolError("\(name) has a malformed version id or time") }
    }
}
