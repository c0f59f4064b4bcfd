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
                guard let (type, id) = localTarget(text, bases: bases),
                    RecordTypes.personal.contains(type)
                else { return }
                links.append(
                    CompartmentLink(path: path, text: text, target: KeptResource.key(type, id)))
            default: break
            }
        }
        visit(.object(resource))
        return links
    }

    private static func localTarget(_ text: String, bases: [String]?) -> (type: String, id: String)?
    {
        // Without a canonical version, or the id of a resource that the target contains.
        let whole = text.utf8.prefix { $0 != UInt8(ascii: "|") && $0 != UInt8(ascii: "#") }
        switch ReferenceTarget(String(decoding: whole, as: UTF8.self)) {
        case .relative(let type, let id, _): return (type, id)
        case .absolute(let root, let type, let id, _)
        where bases?.contains(String(root.dropLast())) ?? true:
            return (type, id)
        default: return nil
        }
    }
}
