import FHIRCore
import FHIRSearch
import FHIRValidation
import JSON
import Primitives

/// A reference to a local resource of a type that can be about a patient.
struct CompartmentLink: Hashable {
    /// Search takes any string for a reference if it stands in a reference's element, so every string is examined except
    /// in these elements, which are never references.
    private static let textElements: Set = ["system", "value", "valueString", "display", "text"]

    /// The element names from the resource down, without array indexes.
    let path: [String]
    /// The reference as it is written.
    let text: String
    let target: Bytes

    /// In document order.
    ///
    /// - Parameter bases: under `--fhir-base-url`. If nil, every absolute reference counts as local, because a reader's search
    ///   resolves it against the reader's `Host` header.
    static func all(in resource: JSONObject, bases: [String]?) -> [CompartmentLink] {
        var links: [CompartmentLink] = []
        var path: [String] = []
        func visit(_ json: JSONValue) {
            switch json {
            case .array(let values): values.forEach(visit)
            case .object(let object):
                // A Subscription's endpoint is not a reference, whatever its URL looks like.
                for member in object.members where !(path.isEmpty && member.name == "channel") {
                    path.append(member.name)
                    visit(member.value)
                    path.removeLast()
                }
            case .string(let text) where !textElements.contains(path.last ?? ""):
                guard let url = ResourceURL(text), bases.map(url.isLocal) ?? true,
                    RecordTypes.personal.contains(url.type)
                else { return }
                links.append(CompartmentLink(path: path, text: text, target: url.key))
            default: break
            }
        }
        visit(.object(resource))
        return links
    }
}
