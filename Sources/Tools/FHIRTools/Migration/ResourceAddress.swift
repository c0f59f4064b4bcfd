import FHIRCore
import FHIRValidation
import JSON

/// A literal link to a resource, or to one of its versions.
struct ResourceAddress {
    let text: String
    /// Without a final slash; nil for a relative link.
    let base: String?
    /// `Type/id`.
    let name: String
    let version: String?
    /// With its `#`, or empty.
    let fragment: Substring
    /// The server fills in a version of the same transaction only at the end of a `reference`.
    private(set) var takesOwnVersion = false

    init?(_ text: String) {
        let path = text.prefix { $0 != "#" }
        switch ReferenceTarget(String(path)) {
        case .relative(let type, let id, let number):
            (base, name, version) = (nil, "\(type)/\(id)", number)
        case .absolute(let url, let type, let id, let number):
            (base, name, version) = (String(url.dropLast()), "\(type)/\(id)", number)
        default: return nil
        }
        self.text = text
        fragment = text[path.endIndex...]
    }

    static func all(in resource: JSONValue) -> [ResourceAddress] {
        var found: [ResourceAddress] = []
        _ = rewrite(resource) {
            found.append($0)
            return $0.text
        }
        return found
    }

    /// Replaces references, attachments' URLs and narratives' links. Canonical URLs are names, and a stored Bundle may be
    /// signed, so both stay.
    static func rewrite(
        _ value: JSONValue, in element: String = "", _ replace: (ResourceAddress) -> String
    ) -> JSONValue {
        switch value {
        case .array(let items): return .array(items.map { rewrite($0, in: element, replace) })
        case .object(var object):
            let type = object["resourceType"]
            let hasName = type != nil || element == "extension" || element == "modifierExtension"
            object.mapValues { name, member in
                hasName && name == "url" || type == "Bundle" && name == "entry"
                    ? member : rewrite(member, in: name, replace)
            }
            return .object(object)
        case .string(let text) where element == "div":
            return .string(rewrite(rewrite(text, quote: "\"", replace), quote: "'", replace))
        case .string(let text)
        where element == "reference" || element == "url" || element == "valueUrl":
            guard var link = ResourceAddress(text) else { return value }
            link.takesOwnVersion = element == "reference" && link.fragment.isEmpty
            return .string(replace(link))
        default: return value
        }
    }

    private static func rewrite(
        _ narrative: String, quote: Character, _ replace: (ResourceAddress) -> String
    ) -> String {
        var parts = narrative.split(separator: quote, omittingEmptySubsequences: false)
        for index in parts.indices.dropFirst()
        where parts[index - 1].hasSuffix("href=") || parts[index - 1].hasSuffix("src=") {
            if let link = ResourceAddress(String(parts[index])) {
                parts[index] = replace(link)[...]
            }
        }
        return parts.joined(separator: String(quote))
    }
}
