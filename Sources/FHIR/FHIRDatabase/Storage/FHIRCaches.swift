import FHIRCore
import FHIRSearch
import Primitives
import RecordModel
import RecordStore
import Synchronization

/// What a node has derived from the stored definitions.
package final class FHIRCaches: Sendable {
    /// Of the newest state that a view has had.
    private let memo = Mutex<StateMemo?>(nil)
    /// Valid for the revisions from `from` through `through`.
    private let profiles = Mutex(
        (cache: LoadedDefinitions(), from: Revision.none, through: Revision.none))

    private let unique = Mutex(UniqueParameters())
    /// As of the indexer's last step.
    let flaws = Mutex<IndexFlaws?>(nil)
    let totals = CountedTotals()
    let spans = SpanCache()
    /// For a plain base.
    let links = LinkWatch()
    /// Whether the last search by an NHS number found that the base follows a registry in another base.
    let followsRegistry = Atomic(false)
    private let held = Atomic(false)
    private let settled = Atomic<Int64>(0)

    /// Until a write has found that the group needs no more waiting for its first index.
    let awaitsIndex: Atomic<Bool>

    /// - Parameter hasIndexer: a `FHIRIndexer` runs for the group, so the first writes wait for it.
    package init(hasIndexer: Bool = false) { awaitsIndex = Atomic(hasIndexer) }

    /// Whether the group had recovery holds when that was last checked.
    var hasHolds: Bool { held.load(ordering: .relaxed) }

    /// The revision of its marker then, if that was settled.
    var settledMarker: Revision? {
        let revision: Int64 = settled.load(ordering: .relaxed)
        return revision == 0 ? nil : Revision(revision)
    }

    func noteHoldMarker(in reader: RecordReader) throws {
        let marker: HoldMarker? = try HoldMarker(in: reader)
        settled.store(
            marker.map { $0.isSettled ? $0.revision.rawValue : 0 } ?? 0, ordering: .relaxed)
        held.store(marker != nil, ordering: .relaxed)
    }

    /// They may be stale.
    var uniqueParameters: UniqueParameters { unique.withLock { $0 } }

    /// - Parameter rereading: also notices the changes that leave the marker alone, such as a revert.
    @discardableResult func uniqueParameters(in view: SearchView, rereading: Bool = false) throws
        -> UniqueParameters
    {
        let known = uniqueParameters
        if !rereading,
            try known.marker == view.reader.record(UniqueParameters.markerKey)?.modRevision,
            try known.all.allSatisfy({
                try view.reader.record(KeptResource.key("SearchParameter", $0.source)) != nil
            })
        {
            return known
        }
        let read = try UniqueParameters(view)
        unique.withLock { if $0.appliedIndex <= read.appliedIndex { $0 = read } }
        return read
    }

    /// The definition to compute a write's terms with. If it is stale, the store indexes the write later.
    package var definition: IndexDefinition? { memo.withLock { $0?.definition } }
    /// As of the last view.
    package var isIndexReady: Bool { memo.withLock { $0?.isIndexed == true } }
    package var isIndexRebuilding: Bool { memo.withLock { $0?.indexState?.cursor != nil } }

    func makeView(
        _ reader: RecordReader, policy: ViewPolicy, at revision: Revision?,
        in partition: PartitionState? = nil, among partitions: PartitionReads? = nil,
        limits: SearchLimits, zone: LocalZone, terms: ServiceTerms
    ) throws
        -> SearchView
    {
        let known: StateMemo? = memo.withLock { $0 }
        let view = try SearchView(
            reader, policy: policy, at: revision, in: partition, among: partitions, limits: limits,
            zone: zone, terms: terms, earlier: known
        ) { state in
            if let known, known.indexState?.pass == state.pass { return known.definition }
            return try reader.derivedDefinition().flatMap { IndexDefinition(decoding: $0, terms) }
        }
        view.flaws = flaws.withLock { $0 }.map(FlawReads.init)
        guard let seen = view.memo, seen !== known else { return view }
        memo.withLock { newest in
            let index: LogIndex = newest?.appliedIndex ?? LogIndex.zero
            if index <= seen.appliedIndex { newest = seen }
        }
        return view
    }

    private static let definitionPrefixes = ["StructureDefinition/", "ValueSet/", "CodeSystem/"].map
    { Bytes($0.utf8) }

    /// Compiled profiles and terminology for the view's revision.
    func definitions(for view: SearchView) throws -> LoadedDefinitions {
        let known = profiles.withLock { $0 }
        if view.revision < known.from { return LoadedDefinitions() }
        guard try known.cache.areAllStored(in: view.reader) else {
            let empty = LoadedDefinitions()
            profiles.withLock {
                if $0.cache === known.cache { $0 = (empty, view.revision, view.revision) }
            }
            return empty
        }
        if view.revision <= known.through { return known.cache }
        let isValid = try view.reader.isUnchanged(
            Self.definitionPrefixes, after: known.through, through: view.revision)
        let new =
            isValid
            ? (known.cache, known.from, view.revision)
            : (LoadedDefinitions(), view.revision, view.revision)
        profiles.withLock { if $0.through < view.revision { $0 = new } }
        return new.0
    }
}
