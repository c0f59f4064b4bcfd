import Consensus
import Logging
import MultiRaft
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Synchronization
import Threading

/// Follows the placements of created keyspaces (docs/decisions/0040-placed-keyspaces.md). Every node opens and erases
/// its own replicas, the leader of each group changes that group's configuration, and the leader of group 0 plans.
final class PlacementManager: NodeComponent {
    private static let idleInterval: Duration = .seconds(1)
    private static let busyInterval: Duration = .milliseconds(50)
    /// Placement writes in flight. They share their syncs, and each member reads the placements once for all.
    private static let writesMax = 64
    /// A change of voters needs a round trip first. Repeating its order costs less than another look at all groups.
    private static let orderAttempts = 3
    /// How long a promoted replica has to apply its log and find that it lacks the space.
    private static let spaceCheckTime: Duration = .seconds(1)

    let context: NodeContext
    let membership: MembershipManager
    let host: ReplicaHost
    let usage: UsageBoard
    let gauge: SpaceGauge
    let health: PeerHealth
    let rebuilds = Counter()
    private let keeper: MembershipKeeper
    /// A backup asks for all placements once for each group.
    private let lastRead = Mutex<(index: LogIndex, records: PlacementRecords)?>(nil)
    /// The records that were last made known.
    private let announced = Mutex<PlacementRecords?>(nil)
    /// The last inputs from which no step followed.
    private let settled = Mutex<StepInputs?>(nil)
    private let promotions = Mutex<
        [GroupID: (replicas: [ReplicaID], seenAt: ContinuousClock.Instant)]
    >([:])

    /// - Parameter keeper: wakes this manager.
    init(
        _ context: NodeContext, membership: MembershipManager, host: ReplicaHost,
        gauge: SpaceGauge, keeper: MembershipKeeper, health: PeerHealth
    ) {
        self.context = context
        self.membership = membership
        self.host = host
        self.gauge = gauge
        self.keeper = keeper
        self.health = health
        usage = membership.monitor.usage
    }

    /// Until the task is cancelled.
    func run() async {
        var timer: Task<Void, Never>?
        var earliest = ContinuousClock.now
        keeper.wake()
        for await _ in keeper.changes {
            if .now < earliest { try? await Task.sleep(until: earliest) }
            let pause = await look() ? Self.busyInterval : Self.idleInterval
            timer?.cancel()
            timer = Task { [keeper] in
                if await Ticker.sleep(about: pause) { keeper.wake() }
            }
            earliest = .now + Self.busyInterval / 2
        }
        timer?.cancel()
    }

    func location(of keyspace: KeyspaceID) -> KeyspaceLocation {
        let roster = membership.roster
        let isPaused = context.conditions.isPaused(keyspace.group)
        guard keyspace.isPlaced else {
            let isHere = !context.origin.isStorage || keyspace == .system
            return isHere && !isPaused
                ? .here : .elsewhere(ordered(roster.voters(of: keyspace.group), in: keyspace.group))
        }
        guard let placement = roster.placement(of: keyspace.group), !placement.isDeleted,
            placement.name == keyspace.name
        else { return .unknown }
        if let own = placement.replica(on: id), own.state == .serving, !isPaused,
            host.isOpen(own.id, of: keyspace.group)
        {
            return .here
        }
        return .elsewhere(ordered(placement.nodes(.serving), in: keyspace.group))
    }

    /// Running replicas first, and of those the ones in this zone. Each node starts at another, to spread the load.
    private func ordered(_ nodes: [NodeID], in group: GroupID) -> [NodeID] {
        let roster = membership.roster
        let zone = roster.zone(of: id)
        return nodes.filter { $0 != id }.map { node in
            let isRunning =
                membership.transport.reaches(node) && !health.isSuspected(node)
                && !isQuarantined(node, in: group) && context.conditions.sick[node] == nil
            let rank =
                (isRunning ? 0 : 2)
                + (roster.zone(of: node) == zone ? 0 : 1)
            return (rank, node.rawValue ^ id.rawValue, node)
        }.sorted { $0 < $1 }.map(\.2)
    }

    /// Reads group 0, and makes what it finds known to the rest of the node.
    ///
    /// - Parameter onlyIfNew: for a caller that may come once for each group.
    func refresh(linearizable: Bool, onlyIfNew: Bool = false) async -> Result<
        PlacementRecords, NodeError
    > {
        let read = await membership.reads.read(
            .system, linearizable: linearizable, isProbe: true
        ) { [self] reader throws(RecordReadFailure) -> Result<PlacementRecords, NodeError> in
            if let last = lastRead.withLock({ $0 }), last.index == reader.appliedIndex {
                return .success(last.records)
            }
            let read = try PlacementRecords.read(reader)
            if case .success(let records) = read {
                lastRead.withLock { $0 = (reader.appliedIndex, records) }
            }
            return read
        }
        return read.flatMap(\.self).map { records in
            if onlyIfNew, announced.withLock({ $0?.revision == records.revision }) {
                return records
            }
            membership.roster.learn(records)
            host.follow(records)
            let before: PlacementRecords? = announced.withLock { exchange(&$0, with: records) }
            // Audit blocks raise the revision too. A follower that they woke would refresh, and so wake all again.
            let hasChanged: Bool =
                before?.placements != records.placements || before?.shardMaps != records.shardMaps
                || before?.cluster.zones != records.cluster.zones
            // Under load this repeats a drain's handovers, which skip a voter that lags.
            let isDraining: Bool =
                records.cluster.membership?.members.contains { $0.isDrained } == true
            if before?.revision != records.revision, hasChanged || isDraining {
                membership.keeper.wake()
            }
            if hasChanged { board.changes.notify() }
            return records
        }
    }

    /// - Returns: whether the write took place.
    func write(_ txn: TxnRequest) async -> Result<Bool, NodeError> {
        await membership.proposer.submit(.operation(.txn(txn)), to: .system).flatMap { outcome in
            guard case .success(.operation(.txn(let result))) = outcome.result else {
                return .failure(
                    .storage(
                        "failed to store a keyspace's placement: the system keyspace rejected the write"
                    ))
            }
            return .success(result.succeeded)
        }
    }

    func planner(_ records: PlacementRecords) -> PlacementPlanner {
        let monitor = membership.monitor
        return monitor.planner(
            monitor.observation(
                of: records.cluster.membership ?? membership.founding, records.placements,
                records.cluster.zones))
    }

    private func forEach(
        _ placements: [Placement], _ body: @escaping @Sendable (Placement) async -> Void
    ) async {
        await withTaskGroup(of: Void.self) { tasks in
            for (number, placement) in placements.enumerated() {
                if number >= Self.writesMax { await tasks.next() }
                tasks.addTask { await body(placement) }
            }
        }
    }

    /// - Returns: whether there is more to do soon.
    private func look() async -> Bool {
        guard case .success(let records) = await refresh(linearizable: false),
            !records.placements.isEmpty
        else {
            return false
        }
        await introduceReplicas(records)
        let isJoining = await abandonJoinsWithoutSpace(records)
        let isRestoring = await abandonRestoresWithoutSpace(records)
        let isErasing = await acknowledgeErasures(records)
        let isChanging = await reconcileLedGroups(records)
        return await plan(records) || isJoining || isRestoring || isErasing || isChanging
    }

    /// Tells a joining replica where the others are, so that it can fetch its snapshot from the nearest.
    private func introduceReplicas(_ records: PlacementRecords) async {
        let joined = records.placements.filter { $0.replica(on: id)?.state == .joining }
        guard !joined.isEmpty else { return }
        _ = await mailboxes.withGroups { multi in
            for placement in joined {
                for replica in placement.replicas {
                    multi.setAddress(of: replica.id, in: placement.group, to: replica.node)
                }
            }
            return true
        }
    }

    /// A restore into the running cluster must not raise NOSPACE, which would stop every keyspace's writes.
    ///
    /// - Returns: whether a replica is being restored here.
    private func abandonRestoresWithoutSpace(_ records: PlacementRecords) async -> Bool {
        let filled = records.placements.filter {
            $0.origin == .restoring && $0.replica(on: id)?.state == .serving
        }
        guard let keyspace = filled.first?.keyspace.whole, !context.isStopping else { return false }
        guard !gauge.admitsCopy(of: 1) else { return true }
        if case .failure(let error) = await change(.endRestore(keyspace, keeps: false)) {
            logger.warning(
                "failed to abort the restore of keyspace \(keyspace): \(error)")
        } else {
            logger.warning(
                "a restore was aborted for lack of space; free disk space or raise the quota",
                metadata: ["keyspace": "\(keyspace)"])
        }
        return true
    }

    /// The planner's measurements are seconds old, so the member that runs short ends the move itself.
    ///
    /// - Returns: whether a replica is joining here.
    private func abandonJoinsWithoutSpace(_ records: PlacementRecords) async -> Bool {
        let joined = records.placements.filter { $0.replica(on: id)?.state == .joining }
        guard !joined.isEmpty, !context.isStopping else { return false }
        guard gauge.isBackingOff || !gauge.admitsCopy(of: 0) else { return true }
        for var placement in joined {
            guard let own = placement.replica(on: id) else { continue }
            placement.set(.leaving, of: own.id)
            guard case .success(true) = await write(records.writing(placement)) else { continue }
            logger.warning(
                "a move to this member was aborted for lack of space; free disk space or raise the quota",
                metadata: ["keyspace": "\(placement.name)"])
        }
        return true
    }

    private func acknowledgeErasures(_ records: PlacementRecords) async -> Bool {
        let retired = records.placements.filter { $0.replica(on: id)?.state == .retired }
        let held = host.current
        for var placement in retired
        where !held.entries.contains(where: { $0.keyspace.group == placement.group }) {
            // Until the host has seen the retirement, it may still be opening the replica.
            guard held.revision >= records.version(of: placement) else { continue }
            placement.replicas.removeAll { $0.node == id }
            _ = await write(records.writing(placement))
        }
        return !retired.isEmpty
    }

    /// Everything on which the steps of the led groups depend.
    private struct StepInputs: Equatable {
        var revision: UInt64
        var views: [GroupView]
        var isOverridden: Bool
        var health: ClusterHealth
    }

    private func reconcileLedGroups(_ known: PlacementRecords) async -> Bool {
        let led = known.placements.map(\.group).filter { board.status(of: $0)?.role == .leader }
        guard !led.isEmpty else { return false }
        let found = await mailboxes.withGroups { multi in led.compactMap { multi.view(of: $0) } }
        guard let views = found else { return false }
        let isOverridden = await membership.zoneRuleIsOverridden()
        let health = membership.monitor.health
        func steps(_ records: PlacementRecords) -> [PlacementStep] {
            let placements = Dictionary(records.placements.map { ($0.group, $0) }) { first, _ in
                first
            }
            return views.flatMap {
                placements[$0.group]?.nextSteps(
                    seeing: $0, in: records.cluster.membership ?? membership.founding,
                    zones: records.cluster.zones,
                    isOverridden: isOverridden,
                    health: health)
                    ?? []
            }
        }
        let inputs = StepInputs(
            revision: known.revision, views: views, isOverridden: isOverridden,
            health: health)
        if settled.withLock({ $0 == inputs }) || steps(known).isEmpty {
            settled.withLock { $0 = inputs }
            return !views.allSatisfy(\.isSettled)
        }
        // The steps are taken from a record that is newer than the views.
        guard case .success(let records) = await refresh(linearizable: true) else { return true }
        var changed: [Placement] = []
        var orders: [GroupOrder] = []
        for step in steps(records) {
            switch step {
            case .order(let order): orders.append(order)
            case .record(let placement):
                if hasHadSpaceCheck(placement, records) { changed.append(placement) }
            }
        }
        for attempt in 0..<Self.orderAttempts where !orders.isEmpty {
            if attempt > 0 { try? await Task.sleep(for: Self.busyInterval / 2) }
            orders = await membership.carryOut(orders)
        }
        await forEach(changed) { [self] placement in
            guard let view = views.first(where: { $0.group == placement.group }),
                await isCurrent(view)
            else { return }
            _ = await write(records.writing(placement))
        }
        return true
    }

    /// A replica that is filled from the log can be promoted before it has applied it. Its member can give the move up
    /// only until the record says that it serves.
    private func hasHadSpaceCheck(_ next: Placement, _ records: PlacementRecords) -> Bool {
        let joining =
            records.placement(of: next.group)?.replicas.filter { $0.state == .joining } ?? []
        let promoted: [ReplicaID] = joining.filter { next.replica(on: $0.node)?.state == .serving }
            .map(\.id)
        return promoted.isEmpty
            || promotions.withLock { seen in
                if let known = seen[next.group], known.replicas == promoted {
                    return .now - known.seenAt >= Self.spaceCheckTime
                }
                seen = seen.filter {
                    membership.roster.placement(of: $0.key)?.nodes(.joining).isEmpty == false
                }
                seen[next.group] = (promoted, .now)
                return false
            }
    }

    /// A deposed leader may not know of a replica that its successor has added, and must not have it erased.
    private func isCurrent(_ view: GroupView) async -> Bool {
        let confirmed = await withCheckedContinuation { continuation in
            membership.reads.confirm(KeyspaceID(group: view.group)) {
                continuation.resume(returning: $0)
            }
        }
        guard case .success = confirmed else { return false }
        return await mailboxes.withGroups { $0.view(of: view.group) == view } == true
    }

    private func plan(_ records: PlacementRecords) async -> Bool {
        guard board.status(of: .system)?.role == .leader else { return false }
        var planner = planner(records)
        let changes = planner.plan(revision: records.revision)
        await forEach(changes) { [self, planner] placement in
            guard case .success(true) = await write(records.writing(placement, addsReplicas: true))
            else { return }
            let replicas = placement.replicas.map { "\($0.node) \($0.state)" }.joined(
                separator: ", ")
            context.decisions.record(
                "PlaceReplicas", in: placement.keyspace.whole, "\(placement.name): \(replicas)")
            logger.notice(
                "placement changed",
                metadata: ["keyspace": "\(placement.name)", "replicas": "\(replicas)"])
            if let move = planner.rebuild(in: placement),
                records.placement(of: placement.group)?.replica(on: move.to) == nil
            {
                recordRebuild(of: placement, from: move.from, to: move.to)
            }
        }
        return !changes.isEmpty
    }

    private func recordRebuild(of placement: Placement, from dead: NodeID, to target: NodeID) {
        rebuilds.add()
        context.decisions.record(
            "RebuildReplica", in: placement.keyspace.whole,
            "\(placement.name): \(dead) on \(target)")
        logger.warning(
            "autopilot is rebuilding a replica of \(membership.isReachable(dead) ? "a sick" : "an unreachable") member",
            metadata: ["keyspace": "\(placement.name)", "member": "\(dead)", "target": "\(target)"])
    }
}
