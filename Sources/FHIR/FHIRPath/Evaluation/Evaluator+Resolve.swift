import FHIRSchema
import JSON

extension Evaluator {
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
            let id = JSONValue.string(String(reference.dropFirst()))
            let contained = root?.children(named: "contained") ?? Items()
            try budget.charge(contained.count)
            return contained.first { $0.json["id"] == id }?.node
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
        var parts = reference.split(separator: "/", omittingEmptySubsequences: false)
        var version: JSONValue?
        if parts.count >= 4, parts[parts.count - 2] == "_history" {
            version = .string(String(parts[parts.count - 1]))
            parts.removeLast(2)
        }
        if !reference.contains(":") {
            // A relative reference has the base of the RESTful fullUrl of its own entry.
            guard let sourceURL, sourceURL.hasPrefix("http") else { return nil }
            try budget.charge(sourceURL.utf8.count / 4)
            parts =
                sourceURL.split(separator: "/", omittingEmptySubsequences: false).dropLast(2)
                + parts
        }
        let url = JSONValue.string(parts.joined(separator: "/"))
        let entries = bundle.children(named: "entry")
        try budget.charge(entries.count)
        let entry = entries.first {
            $0.json["fullUrl"] == url
                && (version == nil || $0.json["resource"]?["meta"]?["versionId"] == version)
        }
        return entry?.node?.children(named: "resource").first?.node
    }
}
