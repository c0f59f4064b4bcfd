import Consensus
import Primitives

/// Transfers the leadership of all groups away from a node that is shutting down.
///
/// The shell calls `advance` until it returns true or the shell's own deadline has passed. Each group
/// tries each reachable voter once, best first.
package struct ShutdownHandover: Sendable {
    /// How long a target has to start its campaign before the next one is tried; the last target gets
    /// twice as long. Writes wait meanwhile, so this does not grow with the election timeout.
    package static let attemptNanoseconds: UInt64 = 500_000_000
    /// Groups that are handed over concurrently; the others wait, in ascending order.
    static let concurrentGroupsMax = 64

    private struct Attempts: Sendable {
        /// The current target is the last.
        var targets: [ReplicaID] = []
        var since: MonotonicTime
    }

    private enum Outcome {
        case pending
        case transferred
        case failed
    }

    private var hasBegun = false
    private var attempts: [GroupID: Attempts] = [:]
    /// Groups that this node leads, or whose next leader it does not know yet.
    package private(set) var pending: [GroupID] = []
    package private(set) var transferredCount = 0
    /// Groups without a reachable quorum, or in which no voter took over.
    package private(set) var failedCount = 0

    package init() {}

    /// - Parameter isConnected: whether the transport has a connection to a node.
    /// - Returns: whether there is nothing left to wait for.
    package mutating func advance(
        _ multi: inout MultiRaft, now: MonotonicTime, isConnected: (NodeID) -> Bool
    ) -> Bool {
        if !hasBegun { begin(&multi) }
        let active = Array(pending.prefix(Self.concurrentGroupsMax))
        var unfinished: [GroupID] = []
        for group in active {
            switch advance(group, &multi, now: now, isConnected: isConnected) {
            case .pending: unfinished.append(group)
            case .transferred: transferredCount += 1
            case .failed: failedCount += 1
            }
        }
        pending.replaceSubrange(..<active.count, with: unfinished)
        return pending.isEmpty
    }

    private mutating func begin(_ multi: inout MultiRaft) {
        hasBegun = true
        for group in multi.groups {
            multi.step(group) { $0.shutdownBegan() }
            if multi.group(group)?.role != .follower { pending.append(group) }
        }
    }

    private mutating func advance(
        _ group: GroupID, _ multi: inout MultiRaft, now: MonotonicTime,
        isConnected: (NodeID) -> Bool
    ) -> Outcome {
        guard let raft = multi.group(group) else { return .failed }
        if raft.role == .follower, raft.leader != nil { return .transferred }
        let reachable = raft.configuration.members.filter {
            $0.replica == raft.replica || multi.isHeard($0.node) && isConnected($0.node)
        }.map(\.replica)
        guard raft.configuration.voters.outcome({ reachable.contains($0) }) == .won else {
            return .failed
        }
        // The election may need this replica's vote.
        guard raft.role == .leader else { return .pending }

        var tried = attempts[group] ?? Attempts(since: now)
        if let target = raft.transferTarget, !tried.targets.contains(target) {
            // A transfer that began for another reason.
            tried = Attempts(targets: tried.targets + [target], since: now)
            attempts[group] = tried
        }
        let next = raft.transferCandidates.first {
            reachable.contains($0) && !tried.targets.contains($0)
        }
        let limit = next == nil ? 2 * Self.attemptNanoseconds : Self.attemptNanoseconds
        if let target = raft.transferTarget, reachable.contains(target),
            now.nanoseconds < tried.since.nanoseconds + limit
        {
            return .pending
        }
        multi.step(group) { $0.transferRedirected(to: next) }
        guard let next else { return .failed }
        attempts[group] = Attempts(targets: tried.targets + [next], since: now)
        return .pending
    }
}
