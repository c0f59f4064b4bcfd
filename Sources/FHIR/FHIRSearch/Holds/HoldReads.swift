import Primitives
import RecordModel
import RecordStore

/// The recovery holds that one run of a view has read. Only a view that has met a group with holds has it.
package final class HoldReads {
    private static let cachedMax = 1_024

    /// Whether the view's own group has holds.
    package let hasOwn: Bool
    /// A hold has kept a resource from the caller.
    package var hasWithheld = false
    private var known: [Bytes: [RecoveryHold]] = [:]

    private init(hasOwn: Bool) { self.hasOwn = hasOwn }

    /// - Parameter isOptimistic: disregards a settled marker. The view must then run again if it `hasMetReview`.
    static func of(_ view: SearchView, isOptimistic: Bool) throws -> HoldReads? {
        if view.state == nil, view.traits.isAllLocal, view.readsAppliedState,
            try view.recall(.hasNoHoldMarker, or: { try view.memo?.holdMarker(view.reader) == nil })
        {
            return nil
        }
        let marker: HoldMarker? = try (view.state?.newest ?? view.ownReader).flatMap {
            try view.memo?.holdMarker($0)
        }
        if view.partitions?.known.holding.isEmpty == false {
            return HoldReads(hasOwn: marker != nil)
        }
        guard let marker else { return nil }
        if isOptimistic, marker.isSettled {
            view.settledMarker = marker
            return nil
        }
        return HoldReads(hasOwn: true)
    }

    fileprivate func holds(on key: Bytes, in partition: Int?, _ view: SearchView) throws
        -> [RecoveryHold]
    {
        if let found = known[key] { return found }
        var records = try hasOwn ? (view.state?.newest ?? view.reader).holdRecords(on: key) : []
        var others: Set<Int> = view.partitions?.known.holding ?? []
        // A patient's marks may be in a partition that the view has not read.
        if key.first == UInt8(ascii: "$"), let partition, partition != view.partitions?.own {
            others = [partition]
        }
        for other in others.sorted() where partition ?? other == other {
            records += try view.ask(other, .holds(key))?.versions.compactMap(\.content) ?? []
        }
        let found = records.compactMap { RecoveryHold(key: $0.key, value: $0.value) }
        if known.count >= Self.cachedMax { known = [:] }
        known[key] = found
        return found
    }
}

extension SearchView {
    /// The present holds on a key, whatever the view's revision. In a partitioned base the view must also read the key,
    /// since that reply tells whether its partition has holds.
    ///
    /// - Parameter partition: of the key, if it is known.
    package func holds(on key: Bytes, in partition: Int? = nil) throws -> [RecoveryHold] {
        try holdReads?.holds(on: key, in: partition, self) ?? []
    }

    /// Notes that the view's result depends on a resource, or on its absence.
    package func checkForReview(_ key: @autoclosure () -> Bytes) {
        if settledMarker?.concerns(key()) == true { hasMetReview = true }
    }

    /// When the base was last restored, in microseconds since 1970. In a partitioned base the view must have read a key.
    package var restoreTime: Int64? { ownReader?.restoreTime ?? partitions?.known.restoreTime }
}

extension RecordReader {
    package func hasHolds() throws(RecordReadFailure) -> Bool {
        try HoldMarker(in: self) != nil
    }

    /// A patient may have any number of marks, and one of them tells a reader enough.
    package func holdRecords(on key: Bytes) throws(RecordReadFailure) -> [Record] {
        var records: [Record] = []
        let isOfMarks: Bool = key.first == UInt8(ascii: "$")
        try forEachRecord(in: .prefix(RecoveryHold.prefix(on: key))) {
            records.append($0)
            return !isOfMarks
        }
        return records
    }

    /// Those in which writes may have been lost: by a restore, also at a mirror's source, or with such a source. A first
    /// load skips revisions before and after its records, and loses nothing.
    package var lossyGaps: ArraySlice<SkippedRevisions.Gap> {
        let gaps: [SkippedRevisions.Gap] = skippedRevisions.gaps
        return wasLoaded ? gaps.drop { $0.point == .initial }.dropFirst() : gaps[...]
    }

    /// The group resumed at the revision that equals the time (`RevisionJump`).
    package var restoreTime: Int64? {
        hasRestoredRecords ? lossyGaps.last?.resumed.rawValue : nil
    }
}

/// Both are sent as entries of `elsewhere`.
extension Lookup.Reply {
    /// The partition that replies has holds.
    package var hasHolds: Bool {
        get { elsewhere["$holds"] != nil }
        set { elsewhere["$holds"] = newValue ? [] : nil }
    }

    /// Only in a reply to `record`.
    var restoreTime: Int64? {
        get { elsewhere["$restored"]?.first.map(Int64.init) }
        set { elsewhere["$restored"] = newValue.map { [Int($0)] } }
    }
}
