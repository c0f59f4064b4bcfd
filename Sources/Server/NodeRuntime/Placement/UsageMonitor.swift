import RocksDBEngine
import Consensus
import Logging
import MultiRaft
import NIOCore
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Synchronization
import Threading

/// Measures this member, and gives the cluster's measurements to the planner and the metrics.
final class UsageMonitor: NodeComponent, UsageAccounting {
    let context: NodeContext
    let transfers = Counter()
    private let storage: NodeStorage
    private let placements: PlacementManager
    private let smallSizes = SmallReplicaSizes()
    private let window: Mutex<UsageWindow>
    /// Within the cgroup's CPU quota and set.
    private let cores = Double(System.coreCount)

    init(_ context: NodeContext, storage: NodeStorage, placements: PlacementManager) {
        self.context = context
        self.storage = storage
        self.placements = placements
        window = Mutex(UsageWindow(first: Self.sample(context)))
    }

    var reachable: Set<NodeID> { placements.membership.reachable }
    var cluster: ClusterUsage { placements.usage.current }

    func measure() async -> MemberUsage? {
        // On a read thread, because it may wait for the disk, and the engine stays open until those have ended.
        let read = await placements.membership.reads.read(
            .system, linearizable: false, isProbe: true
        ) { [self] _ in sizes() }
        guard case .success(var usage) = read else { return nil }
        window.withLock { $0.complete(&usage, with: Self.sample(context)) }
        return usage
    }

    private func sizes() -> MemberUsage {
        var usage = MemberUsage(id)
        usage.cores = cores
        usage.replicas = stores.map { group, store in
            let status = board.status(of: group)
            return MemberUsage.Replica(
                group, bytes: store.approximateBytes,
                leaderTerm: status?.role == .leader ? status?.term : nil)
        }
        var small: [GroupID: RecordStore] = [:]
        for replica in usage.replicas where replica.bytes == 0 {
            small[replica.group] = stores[replica.group]
        }
        let counted = smallSizes.measure(small, in: storage.engine)
        for index in usage.replicas.indices {
            usage.replicas[index].bytes += counted[usage.replicas[index].group] ?? 0
        }
        usage.diskTotalBytes =
            storage.directory.fullestFileSystem?.totalBytes ?? UInt64(configuration.quotaBytes)
        usage.diskFreeBytes = placements.gauge.growthLeft ?? 0
        usage.isShortOfSpace = placements.gauge.isBackingOff
        return usage
    }

    private static func sample(_ context: NodeContext) -> UsageWindow.Sample {
        var sample = UsageWindow.Sample(seconds: UsageBoard.seconds)
        sample.cpuSeconds = ProcessStatistics.cpuSeconds
        sample.applySeconds = context.mailboxes.apply.sampleBusiestSeconds()
        sample.stalls = context.metrics.stalls.summary(context.mailboxes.apply)
        for group in context.stores.keys {
            let status = context.board.status(of: group)
            // A replica without a leader has not learned the commit index yet.
            let isCounted = status?.isLearner == false && status?.leader != nil
            sample.replicas[group] = UsageWindow.Sample.Replica(
                requests: context.board.requests(of: group),
                commitIndex: isCounted ? status?.commitIndex.rawValue : nil)
        }
        return sample
    }

    func record(_ polled: [MemberUsage]) { placements.usage.record(polled) }

    func estimate(targetPercent: Int) -> CapacityEstimate {
        let roster = placements.membership.roster
        let members = roster.current.membership.members.map {
            CapacityEstimate.Member(
                $0.node, zone: roster.zone(of: $0.node) ?? .unknown, isVoter: $0.role == .voter,
                takesReplicas: ($0.role == .voter || $0.isStorage && $0.role != .leaving)
                    && !$0.isDrained)
        }
        return CapacityEstimate(
            members: members, placements: roster.allPlacements, usage: cluster,
            targetPercent: targetPercent)
    }

    func planLeaders() async -> [LeaderMove] {
        guard case .success(let records) = await placements.refresh(linearizable: false) else {
            return []
        }
        let preferred = records.cluster.membership?.zonePolicy.preferred ?? .unknown
        let moves = placements.planner(records).planLeaders(preferring: preferred)
        placements.usage.noteOrdered(moves)
        return moves
    }

    func transferLeadership(for move: LeaderMove) async -> Bool {
        guard move.group.isPlaced,
            await mailboxes.withGroups({ $0.transferLeadership(for: move) }) == true
        else { return false }
        transfers.add()
        let name = placements.membership.roster.placement(of: move.group)?.name ?? "\(move.group)"
        logger.notice(
            "transferring leadership to balance the load",
            metadata: ["keyspace": "\(name)", "target": "\(move.to)"])
        return true
    }
}

/// This member's copy of the cluster's measurements. Any thread.
final class UsageBoard: Sendable {
    private let roster: PeerRoster
    private let usage = Mutex(ClusterUsage())

    init(roster: PeerRoster) { self.roster = roster }

    static var seconds: Double { Double(monotonicNanoseconds()) / 1e9 }

    var current: ClusterUsage {
        // Without polls, nothing else would expire the measurements.
        if Self.seconds - usage.withLock({ $0.seconds }) > ClusterUsage.lifetimeSeconds {
            record([])
        }
        return usage.withLock { $0 }
    }

    func record(_ polled: [MemberUsage]) {
        let placements = roster.allPlacements
        usage.withLock { $0.record(polled, placements: placements, at: Self.seconds) }
    }

    func noteOrdered(_ moves: [LeaderMove]) { usage.withLock { $0.noteOrdered(moves) } }
}
