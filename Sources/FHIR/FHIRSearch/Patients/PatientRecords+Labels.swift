import FHIRCore
import FHIRPath
import JSON
import Primitives
import RecordModel
import RecordStore

extension Filing {
    /// The ids of the Binaries that the resource has as its content. Links under any base count, because a client chooses
    /// its `Host`, and a restore may rename the base.
    package var binaries: Set<String> {
        guard type != "Provenance", type != "AuditEvent" else { return [] }
        let targets: [LocalReference] = ResourceLink.all(in: .object(tree)).map(\.target)
        return Set(targets.filter { $0.type == "Binary" }.map(\.id))
    }

    fileprivate func restricts(binary id: String) -> Bool {
        label != .unrestricted && binaries.contains(id)
    }
}

/// Follows the links by which a label reaches a Binary.
extension PatientRecords {
    /// Whether a resource with the label `R` or `V` has the Binary as its content, however many others do.
    package func hasLabelledReferrer(ofBinary id: String) throws -> Bool {
        let key: Bytes = LocalReference(type: "Binary", id: id).key
        if let few = try referrers(of: key, anyBase: true) {
            return few.contains { Filing($0.tree).restricts(binary: id) }
        }
        let matches: (Subject) throws -> Bool = { subject in
            guard let tree = subject.node.json.object else { return false }
            return Filing(tree).restricts(binary: id)
        }
        return try newest { view in
            let links: [TermFilter] = view.terms(linkingTo: key).map {
                TermFilter.exact($0, isExact: false)
            }
            // The terms of a label differ by type.
            for type in ResourceType.all {
                guard let security = Parameter.standard("_security", of: type) else { continue }
                let labels: [TermFilter] = ["R", "V"].map { (code: String) in
                    TermFilter.prefix(Term.make(security.id, .token, code.utf8, ""), isExact: false)
                }
                let criteria: [Criterion] = [
                    Criterion(matches: matches, filters: labels),
                    Criterion(matches: matches, filters: links, names: [id]),
                ]
                if try view.hasRareMatch(type, criteria) { return true }
            }
            return false
        }
    }

    /// The ids of the Binaries that may have the resource as their `securityContext`.
    package func binaries(referringTo key: Bytes) throws -> Set<String> {
        let keys: [Bytes] = try newest { (view: SearchView) throws -> [Bytes] in
            let indexed: [Bytes] = try view.positions(linkingTo: key, limit: .max).map {
                try view.reader.derivedEntry(at: $0).key
            }
            let others: [Bytes] = try view.unindexed(prefix: Bytes("Binary/".utf8)).map(\.key)
            return try indexed + others + view.foreignDependents(of: key)
        }
        let found: [ResourceKey] = keys.compactMap { ResourceKey($0) }
        return Set(found.filter { $0.type == "Binary" }.map(\.id))
    }
}

extension SearchView {
    /// As `hasMatch`, but any number of calls that find no candidate share one round of lookups.
    fileprivate func hasRareMatch(_ type: String, _ criteria: [Criterion]) throws -> Bool {
        guard let selection = try selection(type, criteria) else { return false }
        let sample: [Hit] =
            try foreignCandidates(selection, limit: Lookup.sampleCount, orSample: true) ?? []
        return try sample.isEmpty
            ? !find(type, criteria + [.inOwnPartition], limit: 1, workMax: .max).hits.isEmpty
            : hasMatch(type, criteria)
    }
}
