import FHIRCore
import FHIRValidation
import Foundation
import JSON

/// Rewrites the references that only a transaction can resolve, and that the source has stored as they were: `urn:uuid:…`
/// and `Type?criteria`. The target would refuse them, or resolve them to a resource that the source never named.
struct UnresolvedReferences {
    private static let url: JSONValue = "urn:spine:migration:reference"
    private static let referenceElements = ["id", "extension", "reference", "type", "display"]

    /// Each text is in an extension of its element. A Reference without an identifier gets the one that the text names.
    private(set) var resource: JSONValue
    private(set) var texts: [String] = []

    init(in source: JSONValue) {
        resource = source
        // The links of these types lead to the resources that they hold.
        guard source["resourceType"] != "Bundle", source["resourceType"] != "Parameters" else {
            return
        }
        resource = rewrite(source, in: "")
    }

    private mutating func rewrite(_ value: JSONValue, in element: String) -> JSONValue {
        if let items = value.array { return .array(items.map { rewrite($0, in: element) }) }
        guard var object = value.object else { return value }
        let isBundle = object["resourceType"] == "Bundle"
        object.mapValues { name, member in
            isBundle && name == "entry" ? member : rewrite(member, in: name)
        }
        guard let text = object["reference"]?.string else { return .object(object) }
        var identifier: JSONValue?
        if text.hasPrefix("urn:uuid:") {
            identifier = ["system": "urn:ietf:rfc:3986", "value": .string(text)]
        } else if case .conditional(let type, let query) = ReferenceTarget(text) {
            identifier = Self.identifier(in: query, of: type)
        } else {
            return .object(object)
        }
        texts.append(text)
        // `Immunization.education.reference` is a uri, and can stand alone too.
        if element != "education",
            object.members.allSatisfy({ Self.referenceElements.contains($0.name) })
        {
            object["identifier"] = identifier
        }
        var original = object["_reference"]?.object ?? JSONObject()
        let note: JSONValue = ["url": Self.url, "valueString": .string(text)]
        original["extension"] = .array((original["extension"]?.array ?? []) + [note])
        object["reference"] = nil
        object["_reference"] = .object(original)
        return .object(object)
    }

    private static func identifier(in query: String, of type: String) -> JSONValue? {
        guard query.hasPrefix("identifier="), !query.contains("&"),
            let token = query.trimmingPrefix("identifier=").replacing("+", with: " ")
                .removingPercentEncoding,
            let link = IdentifierLink(query, type: type, token: token), let system = link.system,
            !system.isEmpty
        else { return nil }
        return ["system": .string(system), "value": .string(link.value)]
    }
}
