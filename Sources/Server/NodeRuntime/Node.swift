import Consensus
import Logging
import MultiRaft
import NIOCore
import Primitives
import RPC
import RecordModel
import RocksDBEngine
import ResourceLimits
import StoreAPI
import Synchronization
import Threading

/// One member of the cluster. It assembles the components, and starts and stops them in order. The APIs reach
/// them through `NodeStore`.
package final class Node: Sendable {
    let context: NodeContext
    let storage: NodeStorage
    let stateGuard: StateGuard
    let reads: ReadCoordinator
    let probes: ReadinessProbes
    let proposer: Proposer
    let replicator: Replicator
    let leases: LeaseManager
    let watching: WatchService
    let locks: LockWaits
    let pipelines = PipelineBoard()
    let membership: MembershipManager
    let placements: PlacementManager
    package let forwarding: ForwardingLinks
    package let usage: any UsageAccounting
    let alarms: AlarmManager
    let level: LevelManager
    let prober: PeerProber
    let exporter: MetricsExporter
    package let pools: PoolMetrics
    private let placementKeeper = MembershipKeeper()
    private let zones: ZoneMonitor
    let sickness: SicknessMonitor
    private let healing: SelfHealing
    let snapshots: SnapshotManager
    private let reclaimer: SpaceReclaimer
    private let purger: Purger
    private let integrity: IntegrityChecker
    private let activator: RestoreActivator
    /// nil without encryption at rest.
    private let rotation: KeyRotation?

    /// The threads, grouped in the order in which they stop.
    private let threads = (repair: ThreadGroup(), consensus: ThreadGroup(), apply: ThreadGroup())
    /// Cancelled when the node stops.
    private let periodicTasks = Mutex<[Task<Void, Never>]>([])

    package var configuration: NodeConfiguration { context.configuration }
    package var id: NodeID { context.id }
    package var cluster: ClusterID { context.origin.cluster }

    /// Opens the node's directory and brings back what it holds; serves nobody yet.
    ///
    /// - Parameters:
    ///   - joining: what `ClusterJoining` found, for a first start in a running cluster.
    ///   - peerLoops: carry the connections of the peer protocol. With one, a turn responds on the thread that read.
    ///   - removed: called once when the member has been removed from the cluster: to be stopped in
    ///     order, and not to be started again. Without it that is `fatal`.
    ///   - fatal: called once from any thread when the node cannot go on (a failed sync,
    ///     a state machine that cannot apply): the process must end, and may then be started again.
    package static func open(
        _ configuration: NodeConfiguration, joining: ClusterOrigin? = nil,
        eventLoops: any EventLoopGroup, peerLoops: any EventLoopGroup, logger: Logger,
        removed: (@Sendable (String) -> Void)? = nil,
        fatal: @escaping @Sendable (String) -> Void
    ) throws(ConfigurationError) -> Node {
        let (storage, recovered) = try NodeStorage.open(
            configuration, joining: joining, logger: logger)
        let context = NodeContext(
            configuration: configuration, origin: recovered.origin,
            incarnation: storage.directory.identity.incarnation, stores: storage.stores,
            logger: logger, fatal: fatal)
        return try Node(
            context, storage: storage, recovered: recovered, eventLoops: eventLoops,
            peerLoops: peerLoops, removed: removed ?? fatal)
    }

    private init(
        _ context: NodeContext, storage: NodeStorage, recovered: NodeStorage.Recovered,
        eventLoops: any EventLoopGroup, peerLoops: any EventLoopGroup,
        removed: @escaping @Sendable (String) -> Void
    ) throws(ConfigurationError) {
        self.context = context
        self.storage = storage
        let (configuration, directory) = (context.configuration, storage.directory)
        let records = try MembershipRecords.atStart(storage.stores)
        let roster = PeerRoster(
            records.membership ?? Membership(members: recovered.members), revision: records.revision
        )
        let clock = ClusterClock(own: context.id)
        clock.update(roster.current.membership)
        // The state guard and the transport call components that are made after them.
        let later = WeakNode()
        var generator = SystemRandomNumberGenerator()

        stateGuard = StateGuard(
            stores: storage.stores, directory: directory, mark: recovered.mark,
            disputes: recovered.disputes, consensus: context.mailboxes.consensus, roster: roster,
            own: context.id, metrics: context.metrics, logger: context.logger,
            untrusted: { later.node?.endWatches(of: $0, with: .untrusted) }, fatal: context.fatal)
        let gauge = SpaceGauge(context, storage: storage, roster: roster)
        snapshots = SnapshotManager(context, storage: storage, stateGuard: stateGuard, gauge: gauge)
        integrity = IntegrityChecker(
            context, storage: storage, stateGuard: stateGuard, trimmer: snapshots.trimmer)
        rotation = KeyRotation(
            context, storage: storage, trimmer: snapshots.trimmer, stateGuard: stateGuard)
        watching = WatchService(
            stores: storage.stores,
            environment: WatchService.Environment(
                board: context.board, progressInterval: configuration.watchProgressInterval,
                electionTimeout: configuration.electionTimeout, stateGuard: stateGuard))
        locks = LockWaits(context, feeds: watching.feed.feeds)
        reads = ReadCoordinator(context, stateGuard: stateGuard)
        probes = ReadinessProbes(context, reads: reads)
        let levels = LevelTracker(directory.identity.level)
        proposer = Proposer(
            context, reads: reads, levels: levels, firstSequence: generator.next() >> 1)
        alarms = AlarmManager(context, proposer: proposer, reads: reads, roster: roster) {
            later.node?.sickness.enforce()
        }
        level = LevelManager(
            context: context, proposer: proposer, reads: reads, directory: directory,
            levels: levels)

        let groups = try GroupSetup.openGroups(
            configuration, context.origin, replicas: recovered.replicas,
            recovered: recovered.groups, storage: storage, generator: &generator)
        let directories = try MemberDirectories(path: directory.path)
        let links = LinkMonitor(context, roster: roster)
        let own = PeerTransport.Own(
            id: context.id, incarnation: context.incarnation,
            directory: directory.identity.directory, directories: directories,
            promise: GroupSetup.raftSettings(configuration).promiseNanoseconds,
            forgotten: { later.node?.membership.stopAsForgotten() }, roster: roster,
            membership: { later.node?.membership.received($0, from: $1) },
            stranger: { _ in later.node?.membership.askAround() },
            answer: { later.node?.membership.clusterRoster() }, levels: level.levels, links: links,
            probe: { later.node?.prober.probe() },
            probed: { later.node?.prober.received($0, from: $1) },
            forwarded: { later.node?.forwarding.accept($0, from: $1) ?? false })
        let peerHealth = PeerHealth(electionTimeout: configuration.electionTimeout)
        let transport = PeerTransport(context, own: own, eventLoops: peerLoops)
        forwarding = ForwardingLinks(
            own: context.origin.node, roster: roster, health: peerHealth, transport: transport,
            electionTimeout: configuration.electionTimeout,
            security: configuration.peerSecurity?.client,
            eventLoops: eventLoops, memory: configuration.processLimits.memory,
            logger: context.logger
        ) { own.hello(to: $0, in: context.origin.cluster) }
        replicator = Replicator(
            context, storage: storage, groups: groups, seed: generator.next(), transport: transport,
            stateGuard: stateGuard)
        leases = LeaseManager(
            context: context, proposer: proposer, reads: reads, transport: transport,
            stateGuard: stateGuard)
        membership = MembershipManager(
            context, proposer: proposer, reads: reads, transport: transport, clock: clock,
            roster: roster, levels: level.levels,
            monitor: HealthMonitor(
                context, roster: roster, levels: level.levels, peers: peerHealth, links: links),
            directory: directory, directories: directories,
            eventLoops: eventLoops,
            removed: removed)
        purger = try Purger(context, storage: storage)
        reclaimer = try SpaceReclaimer(
            context, storage: storage, trimmer: snapshots.trimmer, stateGuard: stateGuard
        ) { [membership] in membership.reachesAllMembers }
        let host = ReplicaHost(
            context, storage: storage, list: recovered.replicas, stateGuard: stateGuard,
            logTasks: replicator.logTasks, reclaimer: reclaimer,
            changed: { [placementKeeper, changes = context.board.changes] in
                placementKeeper.wake()
                changes.notify()
            })
        placements = PlacementManager(
            context, membership: membership, host: host, gauge: gauge, keeper: placementKeeper,
            health: peerHealth)
        let monitor = UsageMonitor(context, storage: storage, placements: placements)
        usage = monitor
        prober = PeerProber(
            context: context, clock: clock, level: level, transport: transport, roster: roster,
            health: peerHealth, monitor: membership.monitor, links: links,
            offerChanged: { [keeper = membership.keeper, changes = context.board.changes] in
                keeper.wake()
                changes.notify()
            })
        sickness = SicknessMonitor(
            context, membership: membership, alarms: alarms, health: peerHealth,
            runs: try RunRecord(directory: directory.path, logger: context.logger),
            logDirectory: directory.logPath,
            paused: { later.node?.endWatches(of: $0, with: .noLeader) })
        zones = ZoneMonitor(context)
        healing = SelfHealing(context, membership: membership, alarms: alarms)
        activator = RestoreActivator(
            context, proposer: proposer, clock: clock, directory: directory)
        exporter = MetricsExporter(
            context, storage: storage, proposer: proposer, reads: reads, replicator: replicator,
            watching: watching, alarms: alarms, zones: zones, prober: prober, stateGuard: stateGuard
        )
        pools = PoolMetrics(context)
        pools.add(eventLoops, as: "grpc")
        pools.add(peerLoops, as: "peer")
        later.node = self
        addMetrics { [pools] in pools.text }
        addMetrics { monitor.metricsText }
        addMetrics { links.metricsText }
        addMetrics { [placements] in placements.availabilityMetrics }
        addMetrics { [locks] in locks.metricsText }
        addMetrics { [healing] in healing.metricsText }
        addMetrics { [sickness] in sickness.metricsText }
        addMetrics { [rotation] in KeyRotation.metricsText(of: rotation) }
        addMetrics { [engine = storage.engine] in engine.statistics.metricsText }
    }

    /// Set once, before the transport listens or dials.
    private final class WeakNode: Sendable {
        private struct Reference: Sendable { weak var node: Node? }
        private let reference = Mutex(Reference())
        var node: Node? {
            get { reference.withLock { $0.node } }
            set { reference.withLock { $0.node = newValue } }
        }
    }

    // MARK: - Start

    /// Joins the cluster's work. The client listeners may be opened once it returns.
    package func start() async throws(ConfigurationError) {
        let transport = replicator.transport
        try await replicator.outlastEarlierPromise()
        let clocks = try leases.leaseClocks()
        sickness.start(disks: storage.directory.reserves.map(\.disk))
        try await transport.listen(
            on: configuration.peerListeners, limits: configuration.processLimits)
        transport.dial()

        // Random, so that a peer's response to an earlier start matches no request of this one.
        var generator = SystemRandomNumberGenerator()
        let firstToken: UInt64 = generator.next() >> 1
        watching.start()
        integrity.start(
            transport: transport, roster: membership.roster,
            firstToken: firstToken, in: threads.repair)
        replicator.startApply(
            completions: proposer.completions, watchFeed: watching.feed, purger: purger,
            in: threads.apply)
        leases.start(clocks: clocks, firstToken: firstToken, in: threads.consensus)
        reads.start(in: threads.apply)
        snapshots.start(
            transport: transport, watchFeed: watching.feed, remover: replicator.remover,
            purger: purger,
            roster: membership.roster, firstToken: firstToken,
            in: threads.repair)
        replicator.startConsensus(
            completions: proposer.completions, clock: prober.clock,
            membershipChanged: { [keeper = membership.keeper, placementKeeper, context] in
                keeper.wake()
                placementKeeper.wake()
                context.board.changes.notify()
            },
            mayRebuild: { [membership] in membership.mayRebuild }, in: threads.consensus)
        await replicator.replayed()
        threads.repair.start("spine-replicas") { [host = placements.host] in host.run() }
        threads.repair.start("spine-reclaim") { [reclaimer] in reclaimer.run() }
        threads.repair.start("spine-purge") { [purger, snapshots, stateGuard, membership] in
            purger.run(trimmer: snapshots.trimmer, stateGuard: stateGuard) {
                membership.reachesAllMembers
            }
        }
        _ = await placements.refresh(linearizable: false)
        rotation?.start(in: threads.repair)
        startTasks()
    }

    private func startTasks() {
        Task {
            await membership.keepMembership {
                let hasAlarmsToSend = await alarms.followAlarms()
                return await level.followLevel() || hasAlarmsToSend
            }
        }
        membership.keeper.wake()
        Task {
            await level.awaitFounding { !context.isStopping }
            await membership.publishMember()
        }
        let space = SpaceMonitor(
            context: context, alarms: alarms, storage: storage, reclaimer: reclaimer,
            sickness: sickness)
        let corruption = IntegrityMonitor(context: context, alarms: alarms, stateGuard: stateGuard)
        let retention = RetentionScheduler(
            context: context, proposer: proposer, reads: reads, clock: prober.clock)
        periodicTasks.withLock {
            $0 = [
                Task { await space.run() }, Task { await corruption.run() },
                Task { await sickness.run() },
                Task { await retention.compactRegularly() },
                Task { await retention.letGoRegularly() },
                Task { await zones.run() }, Task { await prober.run() },
                Task { await membership.monitor.run() },
                Task { await healing.run() }, Task { await placements.run() },
                Task { await membership.requestRebuildWhileQuarantined() },
            ]
        }
    }

    /// Returns once an offline restore is active, a newly joined member has caught up, and a member of a new cluster
    /// uses that cluster's level. Any other member does not wait.
    package func caughtUp() async {
        await activator.run()
        await membership.caughtUp(
            isEmpty: replicator.committedAtOpen.values.allSatisfy { $0 == .zero })
        await level.awaitFirstLevel { membership.keeper.mayWait }
    }

    /// False for a member that has joined a running cluster.
    package var isFounder: Bool { context.origin.isFounder }
    /// False after `stopWaiting`.
    package var mayWait: Bool { membership.keeper.mayWait }

    /// Makes `caughtUp` return, because the process is about to end.
    package func stopWaiting() {
        activator.giveUp()
        membership.keeper.hurry()
        context.board.changes.notify()
    }

    /// Reads the master key again, and rotates to it if it has changed. Logs the outcome. Blocks while a key command
    /// runs.
    package func reloadEncryptionKey() { rotation?.reload() }

    /// - Parameter text: returns metrics in Prometheus's text format, without blocking.
    package func addMetrics(_ text: @escaping @Sendable () -> String) {
        exporter.additions.withLock { $0.append(text) }
    }

    package var decisions: DecisionLog { context.decisions }

    /// Includes the client listeners' queues in the metrics.
    package func clientsAreServed(by servers: [RPCServer]) {
        exporter.clientServers.withLock { $0 = servers }
    }

    // MARK: - Stop

    /// Call it before closing the listeners: requests are served during the handover.
    package func handOverLeadership() async { await replicator.handOverLeadership() }

    /// Ends every watch stream, feed and pipeline. To be called before the clients' listeners are stopped: what
    /// keeps a stream open keeps its connection.
    package func endWatches() {
        watching.end()
        watching.feed.feeds.end()
        pipelines.end()
    }

    /// The group's state is not to be shown any more: whoever follows it goes on at another member, and does not
    /// wait here for news that do not come. Any thread.
    private func endWatches(of group: GroupID, with error: NodeError) {
        watching.endWatches(of: group, with: error)
        watching.feed.feeds.end(of: group, with: error)
    }

    /// Refuses new requests, stops the threads in the order of a write's path, and flushes the state.
    package func stop() async {
        guard context.beginStopping() else { return }
        membership.keeper.stop()
        membership.keeper.hurry()
        context.board.changes.notify()
        for task in periodicTasks.withLock(\.self) { task.cancel() }
        // First, because a snapshot that is being installed needs the other threads until it is done.
        placements.host.close()
        reclaimer.close()
        purger.close()
        storage.engine.cancelCompactRange()
        snapshots.close()
        integrity.close()
        rotation?.close()
        await threads.repair.join()
        replicator.closeConsensus()
        leases.close()
        await threads.consensus.join()
        replicator.closeApply()
        reads.close()
        threads.apply.add(watching.close())
        await threads.apply.join()
        proposer.abandonAll()
        await replicator.transport.close()
        sickness.runs.stoppedCleanly()
        storage.close(logger: context.logger)
    }
}
