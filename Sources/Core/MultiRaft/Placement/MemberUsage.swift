import Primitives

/// What one member measures of itself. Rates are averages over about a minute.
package struct MemberUsage: Hashable, Sendable {
    package struct Replica: Hashable, Sendable {
        package var group: GroupID
        /// On disk, or in the memtables until its first flush.
        package var bytes: UInt64
        /// Writes and linearizable reads that this member served. The leader takes part in each.
        package var requestsPerSecond: Double
        /// Log entries that it committed.
        package var entriesPerSecond: Double
        /// nil unless this replica leads.
        package var leaderTerm: Term?

        package init(
            _ group: GroupID, bytes: UInt64, requestsPerSecond: Double = 0,
            entriesPerSecond: Double = 0, leaderTerm: Term? = nil
        ) {
            self.group = group
            self.bytes = bytes
            self.requestsPerSecond = requestsPerSecond
            self.entriesPerSecond = entriesPerSecond
            self.leaderTerm = leaderTerm
        }
    }

    package var node: NodeID
    /// That the process may use.
    package var cores = 0.0
    package var coresUsed = 0.0
    /// The share of time for which the busiest apply thread was busy, from 0 to 1.
    package var applyBusy = 0.0
    /// 0 if the file system reports no size.
    package var diskTotalBytes: UInt64 = 0
    /// By how much the data can grow, within the disk and the quota.
    package var diskFreeBytes: UInt64 = 0
    /// Its log or state machine has stalled lately (docs/operations/health.md).
    package var hasStalled = false
    /// It has lately given up a replica for lack of space, and takes none.
    package var isShortOfSpace = false
    package var replicas: [Replica] = []

    package init(_ node: NodeID) { self.node = node }

    package var dataBytes: UInt64 { replicas.reduce(0) { $0 + $1.bytes } }
}

// The space for the copies of moves, splits and merges. Sizes are estimates, so a copy may take more than planned.
extension MemberUsage {
    /// The share of a member's capacity that must be expected to stay free for a copy to begin.
    package static let percentFreeAfterCopy: UInt64 = 10
    /// With less free, a copy is given up.
    package static let percentFreeDuringCopy: UInt64 = 5

    /// The bytes that a copy may take. Negative if the member has less than that share free already.
    package func spareBytes(keepingPercent percent: UInt64) -> Int64 {
        guard diskTotalBytes > 0 else { return .max }
        return Self.spareBytes(free: diskFreeBytes, used: dataBytes, keepingPercent: percent)
    }

    package static func spareBytes(free: UInt64, used: UInt64, keepingPercent percent: UInt64)
        -> Int64
    {
        Int64(clamping: free) - Int64(clamping: (free / 100 + used / 100) * percent)
    }
}
