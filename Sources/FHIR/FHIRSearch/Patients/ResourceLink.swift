import FHIRCore
import FHIRValidation
import JSON
import Primitives

/// A literal reference, or the URL of an attachment that names a Binary or a Bundle.
struct ResourceLink {
    var target: LocalReference
    /// The base of an absolute URL, without a slash at the end.
    var base: String?
    var isAttachment: Bool

    /// In document order. The entries of a Bundle are left out.
    static func all(in resource: JSONValue) -> [ResourceLink] {
        parse(ReferenceResolver.links(in: resource))
    }

    private static func parse(_ links: [(text: String, isURL: Bool)]) -> [ResourceLink] {
        links.compactMap { text, isURL in
            let link: ResourceLink
            switch ReferenceTarget(text) {
            case .relative(let type, let id, let version):
                link = ResourceLink(
                    target: LocalReference(type: type, id: id, version: version),
                    isAttachment: isURL)
            case .absolute(let base, let type, let id, let version):
                link = ResourceLink(
                    target: LocalReference(type: type, id: id, version: version),
                    base: String(base.dropLast()), isAttachment: isURL)
            default: return nil
            }
            return !isURL || RecordTypes.attachments.contains(link.target.type) ? link : nil
        }
    }

    func isLocal(to bases: [String]) -> Bool { base.map(bases.contains) ?? true }

    /// The index terms for the links that `Term.referring` leaves out. They do not tell whether a link is local.
    static func terms(of resource: JSONValue) -> [Bytes] {
        // A reference with this prefix is absolute, or no link: the names of types are capitalised.
        let links = ReferenceResolver.links(in: resource).filter {
            $0.isURL || $0.text.utf8.starts(with: "http".utf8)
        }
        var keys = parse(links).map { $0.target.key }
        // A Binary contains nothing, and the index has no term for such a context.
        if resource["resourceType"] == "Binary",
            resource["securityContext"]?["reference"]?.string?.hasPrefix("#") != true,
            let number = resource["securityContext"].flatMap(PatientMentions.number(ofReference:))
        {
            keys.append(LocalReference(type: "Patient", id: number).key)
        }
        return keys.map(term)
    }

    static func term(_ key: Bytes) -> Bytes { termPrefix + key }

    /// No key starts with a zero byte, so these terms differ from those of `Term.referring`.
    static let termPrefix: Bytes = [Term.anyReference, 0]
}
