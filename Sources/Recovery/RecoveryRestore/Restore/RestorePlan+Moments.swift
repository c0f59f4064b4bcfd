import BackupRepository
import Primitives
import RecoveryRepository

extension RestorePlan {
    /// How the rows of a sharded keyspace must end, so that they hold no transaction in part.
    package enum Ending {
        /// Every shard has reached this moment, and some have gone beyond.
        case moment(UTCTime)
        /// The shards end at different times, and no moment has all the writes that count as archived.
        case ragged(TransactionCheck)
    }

    /// nil if the manifests show that all rows up to the target can stay.
    package func ending(of family: String) -> Ending? {
        guard !allowsPartialTransactions else { return nil }
        let zero = UTCTime(microseconds: 0)
        var (whole, newest, covered, needed, endsAtMoment) = (zero, zero, zero, zero, false)
        for entry in [point] + segments {
            let parts = entry.parts(of: family)
            guard let reached = parts.map(\.covered).min() else { continue }
            let last = parts.compactMap(\.lastWrite).max() ?? zero
            let isIndivisible = entry.origin.isCurrent && (entry.moments == nil || parts.count == 1)
            let moment = entry.moments?[family] ?? (isIndivisible ? last : nil)
            // Such a point may have compacted any earlier state.
            if entry.kind == .point, moment == nil { needed = last }
            (whole, newest) = (max(whole, moment ?? zero), max(newest, last))
            (covered, endsAtMoment) = (max(covered, reached), entry.moments?[family] != nil)
        }
        guard whole < min(newest, cutTime ?? newest) else { return nil }
        if endsAtMoment, needed <= whole, cutTime.map({ covered < $0 }) ?? true {
            return .moment(whole)
        }
        return .ragged(
            TransactionCheck(
                after: whole.microseconds, covered: covered.microseconds,
                mayBeCompacted: whole < needed))
    }

    /// A group applies its part of a transaction any time after the commit, but before the next moment of its keyspace.
    ///
    /// - Parameter count: of the segments that have all other writes up to the target.
    func countWithLateFinishes(through target: UTCTime, after count: Int) -> Int {
        var open = Set((segments.prefix(count).last ?? point).parts.filter(\.isShard).map(\.family))
        var needed = count
        for (index, segment) in segments.enumerated().dropFirst(max(count - 1, 0))
        where !open.isEmpty {
            guard let moments = segment.moments else { continue }
            if segment.parts.contains(where: {
                $0.firstWrite.map { $0 <= target } == true && open.contains($0.family)
            }) {
                needed = max(needed, index + 1)
            }
            open.subtract(moments.filter { $1 >= target }.keys)
        }
        return needed
    }
}
