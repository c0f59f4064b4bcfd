import FHIRCore
import FHIRPath
import FHIRSchema
import FHIRValidation
import JSON

/// The entries of a stored Bundle, as targets of a reference in one of them (R4 "Bundle",
/// "Resolving references in Bundles").
struct BundleEntries {
    struct Target {
        var node: FHIRNode
        var fullURL: String?
    }

    private let bundle: FHIRNode
    /// The base of the referring entry's `fullUrl`, if that is a RESTful URL.
    private let base: String?

    /// nil unless the resource is a Bundle or lies within an entry of one.
    init?(around resource: FHIRNode) {
        let outward = sequence(first: resource, next: \.parent)
        guard let bundle = outward.first(where: { $0.type.name == "Bundle" }) else { return nil }
        self.bundle = bundle
        // The parameters of the Bundle itself select its first entry.
        let entry =
            outward.first { $0.parent === bundle }?.json ?? bundle.json["entry"]?.array?.first
        base = ReferenceTarget.base(ofEntry: entry?["fullUrl"]?.string)
    }

    var count: Int { bundle.json["entry"]?.array?.count ?? 0 }

    /// The first entry that the reference names.
    func target(of value: ElementValue) -> Target? {
        switch value {
        case .url(let url, let version):
            return first(version: version) { fullURL, _ in fullURL == url }
        case .reference(let target):
            let url = base.map { "\($0)\(target.type)/\(target.id)" }
            return first(version: target.version) { fullURL, resource in
                if let url, ReferenceTarget.base(ofEntry: fullURL) != nil { return fullURL == url }
                // R4 gives no meaning to a relative reference without RESTful URLs, but documents
                // commonly have them.
                return resource["id"]?.string == target.id
                    && resource["resourceType"]?.string == target.type
            }
        default: return nil
        }
    }

    private func first(version: String?, where isNamed: (String?, JSONValue) -> Bool) -> Target? {
        for (index, entry) in (bundle.json["entry"]?.array ?? []).enumerated() {
            let fullURL = entry["fullUrl"]?.string
            guard let resource = entry["resource"], isNamed(fullURL, resource),
                version == nil || (resource["meta"]?["versionId"]?.string ?? version) == version,
                let property = bundle.type.property(named: "entry")
            else { continue }
            let parent = FHIRNode(
                entry, type: property.type, parent: bundle, property: property, index: index)
            return parent.children(named: "resource").first?.node.map {
                Target(node: $0, fullURL: fullURL)
            }
        }
        return nil
    }
}
