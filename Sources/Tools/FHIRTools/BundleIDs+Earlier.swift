import FHIRCore
import JSON

/// Release 0.2.0 hashed the fullUrl, or else the content. A bundle that it imported keeps those ids, because new ones
/// would store its patients twice.
extension BundleIDs {
    /// Returns nil unless the bundle is stored under them.
    func earlierIDs(versions: Versions) throws -> [Int: String]? {
        let earlier = numbered(
            try Dictionary(
                uniqueKeysWithValues: created.map {
                    ($0, try (entries[$0]["fullUrl"] ?? resource($0)).derivedID())
                }))
        let changed = created.filter { earlier[$0] != ids[$0] }
        guard let probe = changed.first(where: { type($0) == "Patient" }) ?? changed.first else {
            return nil
        }
        let stored = try versions("\(type(probe))/\(earlier[probe] ?? "")")
        if stored.contains(where: { isImport($0, of: probe, under: earlier) }) { return earlier }
        return nil
    }

    /// Whether a stored resource is the entry, with its links leading where they would under these ids. An equal resource
    /// about someone else is not.
    private func isImport(_ stored: JSONValue, of index: Int, under ids: [Int: String]) -> Bool {
        guard Self.content(stored) == Self.content(resource(index)) else { return false }
        let links = Set(
            ReferenceResolver.links(in: stored).map { ReferenceResolver.unversioned($0.text) })
        return ReferenceResolver.links(in: resource(index)).allSatisfy { link in
            guard let target = targets[index][link.text] else {
                // The server has replaced a conditional reference.
                return link.text.contains("?")
                    || links.contains(ReferenceResolver.unversioned(link.text))
            }
            if let id = ids[target] { return links.contains("\(type(target))/\(id)") }
            // Only the server knows the id of an entry that is found by criteria.
            let id = resource(target)["id"]?.string ?? ""
            return criteria(target) != nil && !aliased[index].contains(link.text)
                || links.contains("\(type(target))/\(id)") && !isPost(target)
        }
    }
}
