import FHIRCore
import FHIRSchema
import JSON

extension Evaluator {
    /// Beyond it, the indexes are dropped and built again.
    private static let indexedOwnersMax = 64

    /// The target of a Reference or URL: a contained resource, an entry of the enclosing Bundle
    /// (R4 "Bundle", resolving references), or else the result of the hook.
    mutating func resolve(_ item: FHIRPathValue) throws(FHIRPathError) -> FHIRNode? {
        guard let reference = (item.json["reference"] ?? item.json).string else { return nil }
        try budget.charge(1 + reference.utf8.count / 4)
        let source = item.node?.enclosingResource?.container ?? rootResource
        if reference.hasPrefix("#") {
            // A contained resource may be the context without a link to its container.
            let root = source === resource ? rootResource : source
            if reference == "#" { return root }
            guard let root, root.type.name != "Bundle" else { return nil }
            return try items(named: String(reference.dropFirst()), in: root).first?.node
        }
        // The source is the resource of an entry, or the Bundle itself.
        let entry = source?.parent?.type.name == "Bundle.entry" ? source?.parent : nil
        if let bundle = entry?.parent ?? source, bundle.type.name == "Bundle",
            let found = try find(reference, in: bundle, from: entry?.json["fullUrl"]?.string)
        {
            return found
        }
        return environment.resolve?(reference)
    }

    private mutating func find(
        _ reference: String, in bundle: FHIRNode, from sourceURL: String?
    ) throws(FHIRPathError) -> FHIRNode? {
        try budget.charge((sourceURL?.utf8.count ?? 0) / 4)
        let (url, version): (String, String?) = ReferenceTarget.entry(
            named: reference, base: ReferenceTarget.base(ofEntry: sourceURL))
        let entries = try items(named: url, in: bundle)
        try budget.charge(entries.count)
        let entry = entries.first {
            version == nil || $0.json["resource"]?["meta"]?["versionId"]?.string == version
        }
        return entry?.node?.children(named: "resource").first?.node
    }

    /// A Bundle's entries with a fullUrl, or another resource's contained ones with an id.
    private mutating func items(named name: String, in owner: FHIRNode) throws(FHIRPathError)
        -> [FHIRPathValue]
    {
        let identity = ObjectIdentifier(owner)
        if targets[identity] == nil {
            let (element, key) =
                owner.type.name == "Bundle" ? ("entry", "fullUrl") : ("contained", "id")
            let all = owner.children(named: element)
            try budget.charge(all.count)
            if targets.count >= Self.indexedOwnersMax { targets = [:] }
            targets[identity] = (owner, Dictionary(grouping: all) { $0.json[key]?.string })
        }
        return targets[identity]?.byName[name] ?? []
    }
}
