import FHIRCore
import FHIRPath
import JSON
import Primitives
import RecordModel
import RecordStore

/// How far a base has come in storing the protection of its Binaries: the record `$binaries`.
package enum BinaryMigrationState: Sendable {
    case notStarted, started, complete

    package static let key: Bytes = Bytes("$binaries".utf8)
    package static var completion: PutRequest { PutRequest(key: key, value: Bytes("stored".utf8)) }

    package init(_ record: Record?) {
        self =
            record.map { $0.value == Self.completion.value ? .complete : .started } ?? .notStarted
    }
}

extension Filing {
    package static let keeperCoding: JSONValue = [
        "system": "urn:spine:policy", "code": "kept-label",
    ]

    /// Whether it is a Basic that keeps a label for Binaries below cluster level 6.
    package var isKeeper: Bool {
        type == "Basic" && tree["code"]?["coding"]?.array?.first?["system"] == "urn:spine:policy"
    }

    /// The ids of the Binaries from which the search index leads to it.
    package var indexedBinaries: Set<String> {
        let plain: [LocalReference] = ResourceLink.all(in: .object(tree)).map(\.target)
        return Set(plain.filter { $0.type == "Binary" }.map(\.id)).intersection(
            binaryLinks.map(\.id))
    }
}

extension PatientRecords {
    /// The protection that the present links give, for a base whose migration is not complete. A Binary whose link the
    /// index lacks has no owner, and so is closed.
    package func protection(byLinksTo id: String, services: [RecordOwner]) throws
        -> BinaryProtection
    {
        let key: Bytes = LocalReference(type: "Binary", id: id).key
        guard let few: [Resource] = try referrers(of: key, anyBase: true) else {
            return BinaryProtection(
                isOwned: true, label: try hasLabelledReferrer(id, key) ? .restricted : .unrestricted
            )
        }
        var found = BinaryProtection()
        for linker in few.map({ Filing($0.tree) }) where linker.indexedBinaries.contains(id) {
            found.formUnion(BinaryProtection(from: linker, services: services))
            found.isOwned = true
        }
        return found
    }

    private func hasLabelledReferrer(_ id: String, _ key: Bytes) throws -> Bool {
        let matches: (Subject) throws -> Bool = { subject in
            guard let tree = subject.node.json.object else { return false }
            let linker = Filing(tree)
            return linker.label != .unrestricted && linker.indexedBinaries.contains(id)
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
}

extension SearchView {
    package func binaryMigration() throws -> BinaryMigrationState {
        BinaryMigrationState(try record(BinaryMigrationState.key))
    }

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
