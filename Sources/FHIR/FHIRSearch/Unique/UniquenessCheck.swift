import FHIRCore
import JSON
import Primitives
import RecordModel
import RecordStore

/// Checks the state after one transaction against unique parameters. It sees hidden resources too.
package struct UniquenessCheck {
    package enum Holder: Sendable {
        /// The index of a resource of the transaction.
        case written(Int)
        case stored(key: Bytes, Revision)
    }

    package struct Duplicate: Sendable {
        package var parameter: UniqueParameter
        /// `second` is stored only if both are.
        package var first: Holder
        package var second: Holder
    }

    private typealias Value = UniqueParameter.Value

    private let view: SearchView
    private let written: [(key: Bytes, tree: JSONObject)]
    private let replaced: Set<Bytes>
    /// The results hold for a write with these guards.
    package private(set) var guards: [DerivedGuard] = []
    /// The new parameters that have too many stored resources for one view. The caller must compare those with each other.
    package private(set) var unsurveyed: [UniqueParameter] = []
    /// In a partitioned base, only gained values are guarded. These versions have the others, and must stay.
    package private(set) var keptVersions: [Bytes: Revision] = [:]

    package init(
        _ view: SearchView, writing written: [(key: Bytes, tree: JSONObject)],
        deleting deleted: [Bytes]
    ) {
        self.view = view
        self.written = written
        replaced = Set(written.map(\.key) + deleted)
    }

    /// A resource may keep a value that it has, so that an older duplicate never blocks an update.
    ///
    /// - Parameter isNew: the transaction defines the parameter, so older duplicates count too.
    package mutating func duplicate(of unique: UniqueParameter, isNew: Bool) throws -> Duplicate? {
        let prefix = Bytes("\(unique.type)/".utf8)
        var (holders, gained): ([Value: Holder], Set<Value>) = ([:], [])
        for (number, resource) in written.enumerated() where resource.key.starts(with: prefix) {
            let values = try unique.values(in: resource.tree)
            gained.formUnion(
                values.subtracting(isNew ? [] : try storedValues(resource.key, unique)))
            if view.traits.claimsUniqueValues, !values.isSubset(of: gained) {
                keptVersions[resource.key] = try view.record(resource.key)?.modRevision
            }
            for value in values {
                if let other = holders.updateValue(.written(number), forKey: value),
                    gained.contains(value)
                {
                    return Duplicate(parameter: unique, first: other, second: .written(number))
                }
            }
        }
        guard isNew || !holders.isEmpty else { return nil }
        let (keys, usesIndex) = try candidates(unique, prefix, gained, isNew: isNew)
        if !usesIndex || (view.traits.claimsUniqueValues ? !gained.isEmpty : !holders.isEmpty) {
            let ranges: [TermRange] = Set(holders.keys.map(\.term)).map(TermRange.exact)
            guards.append(
                DerivedGuard(
                    keyPrefix: prefix, clauses: usesIndex ? [ranges] : [], since: view.revision))
        }
        return try duplicate(of: unique, among: keys, having: isNew ? nil : gained, holders)
    }

    /// For an indexed parameter: a stored resource that shares a value with one of these.
    package mutating func duplicate(of unique: UniqueParameter, storedAt keys: [Bytes]) throws
        -> Duplicate?
    {
        let values = Set(
            try keys.flatMap { key in
                try view.storedResource(key).map { try unique.values(in: $0.tree) } ?? []
            })
        guard !values.isEmpty else { return nil }
        let found = try candidates(unique, Bytes("\(unique.type)/".utf8), values, isNew: false)
        return try duplicate(of: unique, among: found.0, having: values, [:])
    }

    /// - Parameter values: nil for any.
    private func duplicate(
        of unique: UniqueParameter, among keys: [Bytes], having values: Set<Value>?,
        _ known: [Value: Holder]
    ) throws -> Duplicate? {
        var holders: [Value: Holder] = known
        for key in keys where !replaced.contains(key) {
            guard let stored = try view.storedResource(key) else { continue }
            let holder = Holder.stored(key: key, stored.record.modRevision)
            for value in try unique.values(in: stored.tree) where values?.contains(value) != false {
                if let other = holders.updateValue(holder, forKey: value) {
                    return Duplicate(parameter: unique, first: holder, second: other)
                }
            }
        }
        return nil
    }

    private func storedValues(_ key: Bytes, _ unique: UniqueParameter) throws -> Set<Value> {
        // A damaged resource can still be replaced.
        guard try view.record(key)?.matchesChecksum == true,
            let stored = try view.storedResource(key)
        else { return [] }
        return try unique.values(in: stored.tree)
    }

    private mutating func foreignCandidates(
        _ unique: UniqueParameter, _ gained: Set<Value>, isNew: Bool
    ) throws -> ([Bytes], usesIndex: Bool) {
        func keys(_ terms: [Bytes]?) throws -> [Bytes]? {
            let criterion = Criterion(matches: { _ in true }, filters: terms?.map { .exact($0) })
            let selection = Selection(
                type: unique.type, criteria: [criterion], confining: [], window: view.positions)
            return try view.foreignCandidates(selection, limit: view.limits.foreignMax)?.map(\.key)
        }
        if isNew, let all = try keys(nil) { return (all, false) }
        if isNew { unsurveyed.append(unique) }
        // No resource has the bare ID as a term, but the lookup fails in a large partition that has not indexed it.
        guard let found = try keys(gained.map(\.term) + (isNew ? [unique.parameter.id] : [])) else {
            throw SearchView.tooManyForeign
        }
        return (found, true)
    }

    /// The distinct keys of the stored resources to compare.
    private mutating func candidates(
        _ unique: UniqueParameter, _ prefix: Bytes, _ gained: Set<Value>, isNew: Bool
    ) throws -> ([Bytes], usesIndex: Bool) {
        guard view.traits.isAllLocal else {
            return try foreignCandidates(unique, gained, isNew: isNew)
        }
        guard view.definition != nil else {
            throw SearchError(
                .indexing, "A unique parameter needs the search index, which is not started yet")
        }
        let isIndexed = view.isIndexed(unique.parameter)
        guard isNew || !gained.isEmpty else {
            // The guard tests only later writes, which have their terms even while the index is incomplete.
            let hasTerms: Bool =
                view.definition?.specs.contains {
                    unique.parameter.id.suffix(8).elementsEqual(Term.bytes($0.digest))
                } == true
            return ([], hasTerms)
        }
        if isNew || !isIndexed {
            let limit = view.limits.unindexedMax
            let all = try view.reader.keys(in: .prefix(prefix), limit: limit + 1)
            // Until a pass over the whole base ends, each write would read all resources of the type.
            if isNew, !isIndexed,
                try all.count > limit
                    || view.reader.keys(in: .everything, limit: 10 * limit + 1).count > 10 * limit
            {
                throw SearchError(
                    .tooCostly,
                    "In a base of this size, '\(unique.code)' must be indexed first. Store it with sp-unique false, "
                        + "and set that to true once GET $reindex shows complete")
            }
            if all.count <= limit { return (all, false) }
            guard isIndexed else {
                throw SearchError(
                    .indexing,
                    "The unique parameter '\(unique.code)' is being indexed. GET $reindex shows the progress"
                )
            }
            unsurveyed.append(unique)
        }
        var keys = Set(
            try view.unindexed(prefix: prefix, having: [gained.map { .exact($0.term) }]).map(\.key))
        for term in Set(gained.map(\.term)) {
            try view.chargeSeek()
            let postings = try view.reader.postings(of: term, in: view.positions, descending: false)
            while let position = try postings.next() {
                try view.charge(SearchLimits.resourceWork)
                keys.insert(try view.reader.derivedEntry(at: position).key)
            }
        }
        return (Array(keys), true)
    }
}
