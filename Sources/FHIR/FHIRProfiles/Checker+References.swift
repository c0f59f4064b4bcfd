import FHIRCore
import FHIRPath
import FHIRSchema
import FHIRValidation
import JSON

extension Checker {
    /// Checks the type of a reference's target. The target itself is not validated.
    func checkTarget(of node: FHIRNode, profiles urls: [String]) throws {
        guard !urls.isEmpty, let type = try targetType(of: node) else { return }
        var allowed: [String] = []
        for url in urls {
            guard let profile = try available(url) else { continue }
            if type.isSubtype(of: profile.type) { return }
            allowed.append(profile.type.name)
        }
        guard allowed.count == urls.count else {
            for url in urls { _ = try load(url, for: node) }
            return
        }
        report(
            .structure, at: node,
            "The reference is to \(type.name), but must be to \(allowed.joined(separator: " or "))."
        )
    }

    func targetType(of node: FHIRNode) throws -> TypeDefinition? {
        let name = node.json["reference"]?.string.flatMap { ReferenceTarget($0).type }
        if let name { return Schema.r4.resourceType(named: name) }
        return try resolve(node)?.type
            ?? node.json["type"]?.string.flatMap(Schema.r4.resourceType(named:))
    }

    /// Finds a contained resource or an entry of the enclosing Bundle (R4 "Bundle", "Resolving
    /// references in Bundles"). Stored resources are not read.
    func resolve(_ node: FHIRNode) throws -> FHIRNode? {
        guard let text = (node.json["reference"] ?? node.json).string,
            var resource = node.enclosingResource
        else { return nil }
        if resource.property?.element.name == "contained" { resource = resource.parent ?? resource }
        if text == "#" { return resource }
        if text.hasPrefix("#") { return try index(of: resource)[text] }
        guard let entry = resource.parent, entry.type.name == "Bundle.entry",
            let bundle = entry.parent
        else { return nil }
        let base: String? = ReferenceTarget.base(ofEntry: entry.json["fullUrl"]?.string)
        return try index(of: bundle)[ReferenceTarget.entry(named: text, base: base).url]
    }

    private func index(of resource: FHIRNode) throws -> [String: FHIRNode] {
        let key = resource.location
        if let known = referenceIndexes[key] { return known }
        var index: [String: FHIRNode] = [:]
        for item in resource.nodes("contained") {
            if let id = item.json["id"]?.string { index["#" + id] = item }
        }
        for entry in resource.nodes("entry") {
            if let url = entry.json["fullUrl"]?.string {
                index[url] = entry.nodes("resource").first
            }
        }
        try charge(index.count)
        referenceIndexes[key] = index
        return index
    }
}
