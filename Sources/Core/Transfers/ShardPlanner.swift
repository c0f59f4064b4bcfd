import Primitives
import RecordModel

/// Decides the next step for one sharded keyspace from its shard map. It remembers only when to try again, so a new
/// leader starts with a new planner. Times count from the planner's creation.
package struct ShardPlanner: Sendable {
    package enum Step: Hashable, Sendable {
        /// Remove these replaced shards from the map, once the requests in flight have been rejected.
        case retire([UInt32])
        /// Commit or abort the map's split or merge with `Resharding`, then call `transferEnded`.
        case transfer
        /// Read the shards' sizes, perform the steps of a `ShardInspection`, then call `inspectionEnded`.
        case inspect(maySplit: Bool)
    }

    private static let inspectionInterval: Duration = .seconds(2)
    /// After an aborted change, before a split by size. It doubles with each further abort.
    private static let backoff = Backoff(from: .seconds(60), to: .seconds(3_600))
    /// After a split by size that could not begin.
    private static let refusalPause: Duration = .seconds(15)

    private var nextInspection = Duration.zero
    private var nextSplit: Duration
    private var aborts: Int = 0

    package init(_ map: ShardMap) {
        // An earlier leader may just have aborted a change.
        nextSplit = map.failure.isEmpty ? .zero : Self.backoff.pause(afterFailures: 1)
    }

    /// nil if nothing is due.
    package func nextStep(for map: ShardMap, at now: Duration) -> Step? {
        if map.isPartitionedBase { return nil }
        if !map.retired.isEmpty { return .retire(map.retired) }
        if map.transferID != nil { return .transfer }
        return nextInspection <= now ? .inspect(maySplit: nextSplit <= now) : nil
    }

    package mutating func transferEnded(isCommitted: Bool, at now: Duration) {
        nextInspection = now
        aborts = isCommitted ? 0 : aborts + 1
        if !isCommitted { nextSplit = now + Self.backoff.pause(afterFailures: aborts) }
    }

    /// - Parameter isRefused: it ended with `ShardInspection.SplitStep.refuse`.
    package mutating func inspectionEnded(isRefused: Bool, at now: Duration) {
        nextInspection = now + Self.inspectionInterval
        if isRefused { nextSplit = now + Self.refusalPause }
    }
}
