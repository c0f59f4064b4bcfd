import FHIRCore
import FHIRPath
import FHIRSchema
import FHIRValidation
import JSON
import Primitives
import RecordModel
import RecordStore

/// The searches of a reader of changes (docs/decisions/0062-change-reader.md). Each keeps to the view's own partition.
extension Search {
    /// Whether a filter may name a patient, so that identities affect the result.
    package var followsReferences: Bool {
        criteria.flatMap(\.criteria).contains { $0.parameter?.kind ?? .reference == .reference }
    }

    /// The other resources that chains, `_has`, `_list` and hierarchies read.
    package var dependencies: [DerivedGuard] { view.dependencies }

    package func ownKeys() throws -> [Bytes] {
        try criteria.flatMap {
            try view.findAll($0.type, $0.criteria + [.inOwnPartition]).map(\.key)
        }
    }
}

extension SearchView {
    /// Whether the screen may withhold or redact a resource of the type because of a fact about its patient.
    package func screensByPatient(_ type: String) -> Bool {
        screen?.redacts == true || screen?.affects(type) == true
    }

    /// Whether the resource may be one that a guard of any partition's view describes.
    package func mayMeet(_ given: DerivedGuard, _ resource: Resource) -> Bool {
        guard let terms = definition?.terms(of: resource.tree, key: resource.record.key).terms
        else { return true }
        return widened(given).clauses.allSatisfy { ranges in
            terms.contains { term in ranges.contains { $0.contains(term) } }
        }
    }

    /// The ids and NHS numbers of the people who have one of these.
    package func names(ofPeople given: some Sequence<String>) throws -> Set<String> {
        let records: PatientRecords = patientRecords
        var names = Set(given)
        for name in given {
            do {
                var ids: Set<String> = [name]
                if NHSNumber.isValid(name) {
                    ids.formUnion(try records.holders(of: name))
                    ids.formUnion(try records.identity(ofNumber: name)?.numbers ?? [])
                }
                for id in try records.linked(to: ids) {
                    names.formUnion(try records.claimedNumbers(of: id).union([id]))
                }
            } catch let error as SearchError where error == PatientIdentity.tooManyRecords {
                // No search finds that person's records, and the others must not wait for them.
                continue
            }
        }
        return names
    }

    /// The resources of a type that name one of the people, or link to one of the keys. Some of a record's shared
    /// resources may be in other partitions.
    ///
    /// - Parameter start: the resources that were last written up to this revision may be left out.
    package func keys(
        of type: String, naming names: Set<String>, orLinkingTo others: [Bytes] = [],
        writtenAfter start: Revision = .none
    ) throws -> [Bytes] {
        let targets: [Bytes] = names.map(Self.patientKey) + others
        var filters: [TermFilter] = targets.flatMap(terms(linkingTo:)).map {
            .exact($0, isExact: false)
        }
        let numbers: [String] = names.filter { NHSNumber.isValid($0) }
        for parameter in Parameter.standard(of: type) where isIndexed(parameter) {
            let isReference: Bool = parameter.kind == .reference
            guard isReference || parameter.code == "identifier" else { continue }
            filters += numbers.flatMap {
                parser(parameter).token(
                    system: NHSNumber.system, code: $0, ofReference: isReference
                ).inexact.filters ?? []
            }
        }
        let naming = Criterion(
            matches: { subject in
                guard let tree = subject.node.json.object else { return false }
                let mentions = PatientMentions(in: tree)
                return !names.isDisjoint(with: mentions.ids.union(mentions.numbers))
                    || !names.isDisjoint(with: PatientMentions.numbers(of: tree))
                    || ResourceLink.all(in: subject.node.json).contains {
                        others.contains($0.target.key)
                    }
            }, filters: filters)
        // The terms for links belong to no type.
        let recent = Criterion.within(.first(of: start.next) ..< .first(of: Revision(.max)))
        var found: [Bytes] = try findAll(type, [naming, recent, .inOwnPartition]).map(\.key).filter
        {
            ResourceKey($0)?.type == type
        }
        if type == "Patient" { found += names.map(Self.patientKey) }
        for name in names.sorted() where RecordTypes.isLinked(type) {
            found += try patientRecords.linkedKeys(of: type, for: name)
        }
        return found
    }

    /// Whether a resource under one of the prefixes, to which this one or a merge of its patient leads, has been
    /// expunged since this one was written. No earlier state shows it any more.
    package func hasErasedLink(from resource: Resource, under prefixes: Set<Bytes>) throws -> Bool {
        var keys = Set(ResourceLink.all(in: resource.node.json).map(\.target.key))
        if prefixes.contains(Self.patientKey("")) {
            let mentions = PatientMentions(in: resource.tree)
            keys.formUnion(
                try names(ofPeople: mentions.ids.union(mentions.numbers)).map(Self.patientKey))
        }
        return try keys.filter { prefixes.contains(where: $0.starts(with:)) }.contains { key in
            var last: RecordVersion? = try lastVersion(of: key)
            if let created = last?.content?.createRevision {
                last = try lastVersion(of: key, before: created)
            }
            return last.map { $0.isExpunge && $0.timestamp >= resource.record.timestamp } == true
        }
    }
}
