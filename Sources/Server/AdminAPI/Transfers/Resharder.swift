import AccessControl
import Consensus
import Logging
import Primitives
import RPC
import RecordModel
import StoreAPI
import Synchronization
import Threading
import Transfers
import WireProtocol

/// Performs the steps of `ShardPlanner` and `ShardInspection` while this member leads group 0. All its state is in the
/// shard maps and the shards, so the next leader continues.
package final class Resharder: Sendable {
    private static let pollInterval: Duration = .milliseconds(100)
    /// How long a replaced shard keeps rejecting requests before it is deleted.
    private static let retirementDelay: Duration = .seconds(1)
    /// A change is given up after so many failures while its sources serve.
    private static let attemptsMax = 12

    private let store: any Store
    private let connections: @Sendable (NodeID) -> RPCClient?
    private let balancing: BalancingService
    private let backups: BackupScheduler
    private let decisions: DecisionLog
    private let logger: Logger
    private let isStopping = Atomic(false)
    /// The keyspaces that have a task.
    private let tended = Mutex<Set<String>>([])
    private let tasksEnded = Atomic(0)

    /// - Parameter store: without access control.
    package init(
        store: any Store, connections: @escaping @Sendable (NodeID) -> RPCClient?,
        balancing: BalancingService, backups: BackupScheduler, decisions: DecisionLog,
        logger: Logger
    ) {
        self.balancing = balancing
        self.backups = backups
        self.store = store
        self.connections = connections
        self.decisions = decisions
        self.logger = logger
    }

    private var isWanted: Bool {
        !isStopping.load(ordering: .relaxed) && store.status(of: .system)?.role == .leader
    }

    func client(of keyspace: KeyspaceID) -> ShardClient {
        ShardClient(store: store, connections: connections, keyspace: keyspace)
    }

    /// Updates this member's figures of sizes and free space, by which it admits a split or merge.
    func measure() async { _ = await balancing.poll(sharing: []) }

    /// Returns after the task is cancelled, once nothing uses the store any more.
    package func run() async {
        await withDiscardingTaskGroup { group in
            var changes = ChangeFollower(store.changes, atMostEvery: Self.pollInterval)
            var seen: (revision: Revision?, tasksEnded: Int) = (nil, 0)
            var isPending = true
            while await changes.next(isPending: isPending) {
                let current = (store.revision(of: .system), tasksEnded.load(ordering: .acquiring))
                isPending = store.status(of: .system)?.ledTerm != nil && current != seen
                guard isPending,
                    let report = try? await store.keyspaces(linearizable: false, .system).get()
                else { continue }
                let maps = report.shardMaps.filter { !$0.isPartitionedBase }
                (seen, isPending) = (current, false)
                for keyspace in maps.map(\.keyspace)
                where tended.withLock({ $0.insert(keyspace.name).inserted }) {
                    group.addTask { [self] in
                        await tend(keyspace)
                        _ = tended.withLock { $0.remove(keyspace.name) }
                        // The keyspace or the leadership may be back by now, and need a new task.
                        tasksEnded.add(1, ordering: .releasing)
                        store.changes.notify()
                    }
                }
                try? await Task.sleep(for: Self.pollInterval * 3)
            }
            isStopping.store(true, ordering: .relaxed)
        }
    }

    private func tend(_ keyspace: KeyspaceID) async {
        var client = client(of: keyspace)
        client.isWanted = { [self] in isWanted }
        guard var planner = store.shards(of: keyspace).map(ShardPlanner.init) else { return }
        let start = ContinuousClock.now
        var changes = ChangeFollower(store.changes, atMostEvery: Self.pollInterval / 2)
        while isWanted, !Task.isCancelled, let map = store.shards(of: keyspace) {
            let step = planner.nextStep(for: map, at: .now - start)
            switch step {
            case .retire(let numbers):
                try? await Task.sleep(for: Self.retirementDelay)
                if var next = store.shards(of: keyspace), case let old = next {
                    next.retired.removeAll(where: numbers.contains)
                    _ = await store.change(.replace(old, with: next), .system)
                }
            case .transfer:
                let isCommitted = await carryOut(map, client)
                planner.transferEnded(isCommitted: isCommitted, at: .now - start)
            case .inspect(let maySplit):
                let isRefused = await !inspect(map, client, maySplit: maySplit)
                planner.inspectionEnded(isRefused: isRefused, at: .now - start)
            case nil: break
            }
            // The map and the leadership are notified. Inspections fall due by the clock.
            _ = await changes.next(isPending: step != nil, fallback: Ticker.period)
        }
    }

    /// - Returns: whether the change was committed.
    private func carryOut(_ map: ShardMap, _ client: ShardClient) async -> Bool {
        let fields: Logger.Metadata = [
            "keyspace": "\(map.keyspace)", "sources": "\(map.sources.map(\.number))",
            "targets": "\(map.targets.map(\.number))",
        ]
        var client = client
        client.budget = CopyBudget(for: map, balancing: balancing)
        client.isWanted = { [self] in
            isWanted && store.shards(of: map.keyspace)?.transferID == map.transferID
        }
        do {
            let (sources, began) = (map.sources.map { map.keyspace.shard($0.number) }, store.now)
            while client.isWanted(), try await backups.lacksRestoredRows(of: sources, asOf: began) {
                backups.wakeCoordinator()
                try await Task.sleep(for: Self.pollInterval)
            }
            guard let pause = try await offload({ [client] in try Self.attempt(map, client) })
            else { return false }
            decisions.record(
                "ReplaceShards", in: map.keyspace,
                "\(map.sources.map(\.number)) by \(map.targets.map(\.number))")
            logger.notice(
                "shards replaced",
                metadata: fields.merging(["pause_ms": "\(Int(pause / .milliseconds(1)))"]) { $1 })
            return true
        } catch {
            guard isWanted else { return true }
            let reason = error is CancellationError ? "it was aborted" : "\(error)"
            logger.warning(
                "a split or merge was abandoned",
                metadata: fields.merging(["reason": "\(reason)"]) { $1 })
            client.isWanted = { [self] in isWanted }
            do {
                try await offload { [client] in
                    try Resharding(map, in: client)?.abort(because: reason)
                }
            } catch {
                logger.warning(
                    "failed to undo a split or merge; retrying",
                    metadata: fields.merging(["error": "\(error)"]) { $1 })
            }
            return false
        }
    }

    /// Any failure after the fence gives the change up, because that is the quickest way to serve again.
    ///
    /// - Returns: how long writes were paused; nil if the change has left the map.
    private static func attempt(_ map: ShardMap, _ client: ShardClient) throws -> Duration? {
        guard var change = Resharding(map, in: client) else { return nil }
        try change.checkSourcesAreNotFenced()
        for attempt in 1... {
            do {
                try change.prepare()
                break
            } catch let error as ShardClient.Unavailable {
                guard attempt < attemptsMax else { throw error }
            }
        }
        client.budget?.lift()
        let began = ContinuousClock.now
        return try change.commit() ? .now - began : nil
    }

    /// - Returns: false if a shard should be split and cannot be.
    private func inspect(_ map: ShardMap, _ client: ShardClient, maySplit: Bool) async -> Bool {
        let inspection = ShardInspection(map, sizes: await client.sizes(of: map.shards))
        for step in inspection.steps(maySplit: maySplit) {
            switch step {
            case .release(let number):
                do {
                    try await offload { try Resharding.releaseIfOrphaned(number, in: client) }
                } catch {
                    logger.warning(
                        "failed to release a fenced shard; retrying",
                        metadata: [
                            "keyspace": "\(map.keyspace)", "shard": "\(number)",
                            "error": "\(error)",
                        ])
                }
            case .clearRefusal(let next): _ = await store.change(.replace(map, with: next), .system)
            case .split: if await isQuiet() { return await split(map, inspection, client) }
            }
        }
        return true
    }

    /// - Returns: false if no shard can be split.
    private func split(_ map: ShardMap, _ inspection: ShardInspection, _ client: ShardClient) async
        -> Bool
    {
        var inspection = inspection
        await measure()
        while true {
            switch inspection.nextSplitStep {
            case .findKey(let number):
                guard let page = try? await client.call(.read(.splitKey(map.partition)), number)
                else { return true }
                inspection.splitKeys[number] = page
            case .propose(let number, let next):
                guard
                    case .failure(let error) = await store.change(
                        .replace(map, with: next), .system),
                    error != .shardMapChanged
                else { return true }
                inspection.rejections[number] = error.message
            case .refuse(let refused, let reason):
                guard let refused else { return false }
                // If the map has changed, the next inspection finds out again.
                _ = await store.change(.replace(map, with: refused), .system)
                logger.warning(
                    "shards are above their size, and cannot be split",
                    metadata: [
                        "keyspace": "\(map.keyspace)", "shards": "\(inspection.oversized)",
                        "reason": "\(reason)",
                    ])
                return false
            }
        }
    }

    private func isQuiet() async -> Bool {
        guard let report = try? await store.keyspaces(linearizable: false, .system).get(),
            let backups = try? await BackupRecords.read(.serializable, store, .system)
        else { return false }
        return ShardInspection.isQuiet(
            report.shardMaps,
            isBackupChainBroken: backups.settings != nil && backups.progress?.isBroken == true)
    }
}

extension ShardClient {
    /// Of the shards that respond promptly.
    func sizes(of shards: [ShardMap.Shard]) async -> [UInt32: TransferPage] {
        await withTaskGroup(of: (UInt32, TransferPage?).self) { group in
            for number in shards.map(\.number) {
                group.addTask {
                    let page: TransferPage? = try? await call(
                        .read(.size), number, timeout: .seconds(1))
                    return (number, page)
                }
            }
            return await group.reduce(into: [:]) { $0[$1.0] = $1.1 }
        }
    }
}
