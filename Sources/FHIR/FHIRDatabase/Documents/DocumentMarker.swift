import FHIRCore
import FHIRPath
import JSON
import Primitives
import RecordModel

/// Stands in a Binary or an Attachment for the `data` that is in the bucket: an extension of `_data` with the content's
/// SHA-256 (docs/formats/documents.md).
///
/// A marker gives no access by itself. It has content only in a version whose terms have a document with its digest.
///
/// A rendered marker has a link beside it, which survives a client that drops the extensions of primitives. The link is an
/// Attachment's `url`. If that is taken it is an extension, which a Binary has in `meta`.
package enum DocumentMarker {
    package static let url: String = FHIRNode.contentMarkerURL
    static let linkURL = "urn:spine:content-link"
    /// Signature and SampledData have `data` too, and required elements that are not among these.
    private static let attachmentElements: Set<Substring> = [
        "id", "extension", "contentType", "language", "data", "url", "size", "hash", "title",
        "creation",
    ]

    /// The hexadecimal digest of an element's marker.
    package static func digest(in element: JSONObject) -> String? {
        element["_data"]?["extension"]?.array?.first { $0["url"]?.string == url }?["valueString"]?
            .string
    }

    package static func isContent(_ element: JSONObject) -> Bool {
        element["resourceType"] == "Binary"
            || element.members.allSatisfy {
                attachmentElements.contains($0.name.drop { $0 == "_" })
            }
    }

    /// The element with a marker in place of its `data`.
    package static func marking(_ element: JSONObject, digest: String) -> JSONObject {
        var (marked, primitive) = (element, element["_data"]?.object ?? JSONObject())
        let marker: JSONValue = ["url": .string(url), "valueString": .string(digest)]
        primitive["extension"] = .array((primitive["extension"]?.array ?? []) + [marker])
        if marked["_data"] == nil, marked["data"] != nil {
            marked.set("_data", to: .object(primitive), after: "data")
        } else {
            marked["_data"] = .object(primitive)
        }
        marked["data"] = nil
        return marked
    }

    /// The element with `data` in place of its marker and its link.
    package static func filling(_ element: JSONObject, with data: JSONValue) -> JSONObject {
        var filled: JSONObject = unlinking(element)
        var primitive: JSONObject = filled["_data"]?.object ?? JSONObject()
        let others = (primitive["extension"]?.array ?? []).filter { $0["url"]?.string != url }
        primitive["extension"] = others.isEmpty ? nil : .array(others)
        filled["data"] = nil
        filled.set("data", to: data, after: "_data")
        filled["_data"] = primitive.members.isEmpty ? nil : .object(primitive)
        return filled
    }

    /// Puts `data`, by digest, in place of the markers of a resource and their links.
    package static func filling(_ resource: JSONValue, from contents: [String: JSONValue])
        -> JSONValue
    {
        rewriting(resource) { element in
            digest(in: element).flatMap { contents[$0] }.map { filling(element, with: $0) }
                ?? element
        }
    }

    /// The element with the marker that a client may have dropped.
    static func ensuring(_ digest: String, in element: JSONObject) -> JSONObject {
        Self.digest(in: element) == nil ? marking(element, digest: digest) : element
    }

    /// The link of an element, if it has the form that `linking` gives.
    package static func link(in element: JSONObject) -> ContentLink? {
        let text: String? =
            linkExtension(in: element)?["valueUrl"]?.string ?? element["url"]?.string
        guard let link = text.flatMap(ContentLink.init), isContent(element) else { return nil }
        return link
    }

    /// Whether the element has a marker, or a link that a page of this base has given.
    static func standsIn(_ element: JSONObject, under bases: [String]) -> Bool {
        digest(in: element) != nil || linkExtension(in: element) != nil
            || link(in: element)?.isStandIn(under: bases) == true
    }

    private static func linkExtension(in element: JSONObject) -> JSONValue? {
        let holder: JSONObject? = element["resourceType"] == nil ? element : element["meta"]?.object
        return holder?["extension"]?.array?.first { $0["url"]?.string == linkURL }
    }

    /// Replaces the extension with the link.
    private static func settingLink(_ text: String?, in element: JSONObject) -> JSONObject {
        let isBinary: Bool = element["resourceType"] != nil
        var holder: JSONObject = isBinary ? element["meta"]?.object ?? JSONObject() : element
        var all: [JSONValue] = holder["extension"]?.array ?? []
        all.removeAll { $0["url"]?.string == linkURL }
        if let text { all.append(["url": .string(linkURL), "valueUrl": .string(text)]) }
        holder["extension"] = all.isEmpty ? nil : .array(all)
        guard isBinary else { return holder }
        var binary: JSONObject = element
        binary["meta"] = holder.members.isEmpty ? nil : .object(holder)
        return binary
    }

    /// A marked element without the link that `linking` has added.
    static func unlinking(_ element: JSONObject) -> JSONObject {
        if linkExtension(in: element) != nil { return settingLink(nil, in: element) }
        guard let digest = digest(in: element), link(in: element)?.digest == digest else {
            return element
        }
        var unlinked: JSONObject = element
        unlinked["url"] = nil
        return unlinked
    }

    /// A rendered version without the links that `linking` has added.
    package static func unlinked(_ resource: JSONValue) -> JSONValue {
        rewriting(resource, unlinking)
    }

    /// Gives each marker of a rendered version the link to its content.
    package static func linking(_ resource: JSONValue, terms: [IndexTerm]) -> JSONValue {
        guard StoredDocument.areNamed(in: terms), let type = resource["resourceType"]?.string,
            let id = resource["id"]?.string, let version = resource["meta"]?["versionId"]?.string
        else { return resource }
        return rewriting(resource) { element in
            guard let digest = digest(in: element) else { return element }
            let text: String = "\(type)/\(id)/_history/\(version)/$content?sha256=\(digest)"
            guard element["url"] == nil, element["resourceType"] == nil else {
                return settingLink(text, in: element)
            }
            var linked: JSONObject = element
            linked.set("url", to: .string(text), after: "_data")
            return linked
        }
    }

    /// Passes each object with `data`, `_data` or a link to `change`, in a fixed order.
    ///
    /// - Parameter isMeta: the value only holds the link of its Binary.
    package static func rewriting(
        _ value: JSONValue, isMeta: Bool = false, _ change: (JSONObject) -> JSONObject
    ) -> JSONValue {
        switch value {
        case .array(let items): return .array(items.map { rewriting($0, change) })
        case .object(var object):
            object.mapValues { rewriting($1, isMeta: $0 == "meta", change) }
            let isPassed: Bool =
                object["data"] != nil || object["_data"] != nil
                || !isMeta && link(in: object) != nil
            return .object(isPassed ? change(object) : object)
        default: return value
        }
    }

    /// The objects that `rewriting` passes on.
    package static func elements(in value: JSONValue) -> [JSONObject] {
        var found: [JSONObject] = []
        _ = rewriting(value) {
            found.append($0)
            return $0
        }
        return found
    }
}

/// What one pass over a resource, which allocates nothing, tells of its content.
struct ContentSurvey {
    /// The resource's JSON has no more bytes.
    private(set) var bytesAtMost = 0
    private(set) var longestData = 0
    /// It has a marker or a link.
    private(set) var hasStandIn = false

    init(_ resource: JSONObject) { add(resource) }

    private mutating func add(_ object: JSONObject) {
        for member in object.members {
            let length: Int = member.name.utf8.count
            bytesAtMost += 6 * length + 4
            if length == 4, case .string(let text) = member.value, member.name == "data" {
                longestData = max(longestData, text.utf8.count)
            } else if length == 3, case .string(let text) = member.value, Self.mayStandIn(text),
                member.name == "url"
            {
                hasStandIn =
                    hasStandIn || text == DocumentMarker.url || text == DocumentMarker.linkURL
                    || ContentLink(text) != nil
            }
            add(member.value)
        }
    }

    /// Decides by length for most URLs: those of the two extensions, or that of a link with its digest.
    private static func mayStandIn(_ url: String) -> Bool {
        let count: Int = url.utf8.count
        return count == DocumentMarker.url.utf8.count || count == DocumentMarker.linkURL.utf8.count
            || count > 80 && url.containsByte { $0 == UInt8(ascii: "?") }
    }

    private mutating func add(_ value: JSONValue) {
        bytesAtMost += 6
        switch value {
        // An escape has up to six bytes.
        case .string(let text), .number(let text): bytesAtMost += 6 * text.utf8.count
        case .array(let items): for item in items { add(item) }
        case .object(let object): add(object)
        default: break
        }
    }
}
