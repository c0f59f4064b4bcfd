import JSON
import Primitives
import RecordModel

/// Stands in a Binary or an Attachment for the `data` that is in the bucket: an extension of `_data` with the content's
/// SHA-256 (docs/formats/documents.md).
///
/// A marker gives no access by itself. It has content only in a version whose terms have a document with its digest.
package enum DocumentMarker {
    package static let url = "urn:spine:content"
    private static let operation = "/$content?sha256="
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

    static func isContent(_ element: JSONObject) -> Bool {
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

    /// The element without the `url` that `linking` has added.
    static func unlinking(_ element: JSONObject) -> JSONObject {
        guard let digest = digest(in: element),
            element["url"]?.string?.hasSuffix(operation + digest) == true
        else { return element }
        var unlinked: JSONObject = element
        unlinked["url"] = nil
        return unlinked
    }

    /// Gives each marked Attachment of a rendered version the `url` of its content, unless it has one of its own.
    package static func linking(_ resource: JSONValue, terms: [IndexTerm]) -> JSONValue {
        guard StoredDocument.areNamed(in: terms), let type = resource["resourceType"]?.string,
            let id = resource["id"]?.string, let version = resource["meta"]?["versionId"]?.string
        else { return resource }
        return rewriting(resource) { element in
            guard let digest = digest(in: element), element["url"] == nil,
                element["resourceType"] == nil
            else { return element }
            var linked: JSONObject = element
            linked.set(
                "url", to: .string("\(type)/\(id)/_history/\(version)\(operation)\(digest)"),
                after: "_data")
            return linked
        }
    }

    /// Passes each object with `data` or `_data` to `change`, in a fixed order.
    package static func rewriting(_ value: JSONValue, _ change: (JSONObject) -> JSONObject)
        -> JSONValue
    {
        switch value {
        case .array(let items): return .array(items.map { rewriting($0, change) })
        case .object(var object):
            object.mapValues { _, member in rewriting(member, change) }
            return .object(
                object["data"] == nil && object["_data"] == nil ? object : change(object))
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
    private(set) var hasMarker = false

    init(_ resource: JSONObject) { add(resource) }

    private mutating func add(_ object: JSONObject) {
        for member in object.members {
            let length: Int = member.name.utf8.count
            bytesAtMost += 6 * length + 4
            if length == 4, case .string(let text) = member.value, member.name == "data" {
                longestData = max(longestData, text.utf8.count)
            } else if length == 5, member.name == "_data" {
                hasMarker = hasMarker || DocumentMarker.digest(in: object) != nil
            }
            add(member.value)
        }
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
