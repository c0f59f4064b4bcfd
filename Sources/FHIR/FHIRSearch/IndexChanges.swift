import JSON
import Primitives
import RecordModel

/// How the entries differed from their definition when a pass began.
struct IndexChanges: Sendable {
    /// The types that the pass visits, in key order; nil for all records.
    var types: [String]?
    /// The standard parameters that were switched back on.
    var returning = UnindexedParameters()
}

extension IndexChanges {
    /// It takes over the work that an unfinished pass has left.
    ///
    /// - Parameter visitsAll: the terms of any record may change.
    init(
        from old: IndexDefinition, in state: DerivedIndexState, to specs: [ParameterSpec],
        _ unindexed: UnindexedParameters, visitsAll: Bool
    ) {
        let left = state.cursor == nil ? IndexChanges(types: []) : old.changes
        returning = UnindexedParameters(
            old.unindexed.names.union(left.returning.names).subtracting(unindexed.names))
        guard !visitsAll, let unfinished = left.types else { return }
        let digests = Set(old.specs.map(\.digest)).symmetricDifference(specs.map(\.digest))
        var changed = UnindexedParameters(old.unindexed.names.symmetricDifference(unindexed.names))
            .types
        changed.formUnion((old.specs + specs).filter { digests.contains($0.digest) }.map(\.type))
        changed.formUnion(unfinished.filter { Self.keys(of: $0, from: state.cursor ?? []) != nil })
        types = changed.sorted()
    }

    init(_ json: JSONValue) {
        types = json["types"]?.array?.compactMap(\.string)
        returning = UnindexedParameters(Set(json["returning"]?.array?.compactMap(\.string) ?? []))
    }

    func write(to json: inout JSONObject) {
        if let types { json["types"] = .array(types.map { .string($0) }) }
        if !returning.names.isEmpty {
            json["returning"] = .array(returning.names.sorted().map { .string($0) })
        }
    }

    /// The keys that the pass visits from a cursor on, in order.
    func ranges(from cursor: Bytes) -> [KeyRange] {
        types?.compactMap { Self.keys(of: $0, from: cursor) } ?? [
            KeyRange(lower: cursor, end: .unbounded)
        ]
    }

    private static func keys(of type: String, from cursor: Bytes) -> KeyRange? {
        let all = TermRange.prefix(Bytes("\(type)/".utf8))
        guard cursor.lexicographicallyPrecedes(all.upper) else { return nil }
        return KeyRange(lower: all.contains(cursor) ? cursor : all.lower, end: .before(all.upper))
    }
}
