import FHIRCore
import FHIRPath
import FHIRSchema
import JSON
import Primitives

extension SearchView {
    /// Whether one criterion of a conditional write would find a resource, once that is stored.
    ///
    /// A criterion that depends on the time of the write, or on other resources' links to this one, counts as met.
    ///
    /// - Parameter written: all resources of the write, by key. A chain may lead to one of them.
    package func wouldFind(
        _ tree: JSONObject, by name: String, _ value: String,
        writtenWith written: [Bytes: JSONObject]
    ) throws -> Bool {
        let head: Substring = name.prefix { $0 != "." }
        let code = String(head.prefix { $0 != ":" })
        guard !["_lastUpdated", "_list"].contains(code), !name.contains("_has:"),
            let node = FHIRNode(resource: .object(tree))
        else { return true }
        matchesWholeNames = true
        let type: String = node.type.name
        guard let parsed = try allowingUnindexed({ try criterion(name, value, of: type) }) else {
            return false
        }
        if try parsed.matches(Subject(unstored: node, terms: [])) { return true }
        guard written.count > 1, let link = try parameter(code, of: type), link.kind == .reference
        else { return false }
        let isChain: Bool = head.count < name.count
        return try link.values(in: node).contains { reference in
            guard let key = localReference(reference)?.key else {
                // An NHS number or a canonical URL may name a resource of the write, which no lookup finds yet.
                if case .url = reference { return isChain }
                return patientRecords.logicalNumber(reference) != nil
                    && !name.hasSuffix(":identifier")
            }
            guard isChain, let target = written[key] else { return false }
            return try wouldFind(
                target, by: String(name.dropFirst(head.count + 1)), value, writtenWith: written)
        }
    }
}
