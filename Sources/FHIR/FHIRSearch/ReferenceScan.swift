import FHIRCore
import FHIRValidation
import JSON
import Primitives

/// One pass over a resource that finds its relative references, and tells whether it may have other links.
package struct ReferenceScan: Sendable {
    /// The targets, except those of resources within a Bundle or Parameters.
    private(set) var keys: [Bytes] = []
    /// If false, each reference is relative or names a contained resource, and no URL locates something.
    package private(set) var mayHaveOtherLinks: Bool = false

    package init(_ resource: JSONValue) { visit(resource, as: .other) }

    /// What an element's name means for its value.
    private enum Role {
        case reference, url, resource, other
        /// Its `url` is a name.
        case `extension`

        init(of name: String) {
            switch name.utf8.count {
            case 3: self = sameScalars(name, "url") ? .url : .other
            case 8: self = sameScalars(name, "resource") ? .resource : .other
            case 9:
                self =
                    sameScalars(name, "reference")
                    ? .reference : sameScalars(name, "extension") ? .extension : .other
            default: self = .other
            }
        }
    }

    private mutating func visit(_ json: JSONValue, as role: Role) {
        switch json {
        case .array(let values): for at in values.indices { visit(values[at], as: role) }
        case .object(let object):
            if role == .resource, object["resourceType"] != nil {
                mayHaveOtherLinks = true
                return
            }
            let members: [JSONObject.Member] = object.members
            for at in members.indices {
                var inner = Role(of: members[at].name)
                if inner == .url, role == .extension { inner = .other }
                if inner == .other, case .string = members[at].value { continue }
                visit(members[at].value, as: inner)
            }
        case .string(let text) where role == .reference:
            if case .relative(let type, let id, let version) = ReferenceTarget(text) {
                keys.append(Bytes((version == nil ? text : "\(type)/\(id)").utf8))
            } else if text.utf8.first != UInt8(ascii: "#") {
                mayHaveOtherLinks = true
            }
        case .string where role == .url: mayHaveOtherLinks = true
        default: break
        }
    }
}
