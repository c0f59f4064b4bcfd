import Consensus
import Logging
import MultiRaft
import NIOCore
import NIOPosix
import PeerProtocol
import Primitives
import RPC
import RecordModel
import RecordStore
import ReplicatedLog
import RocksDBEngine
import StorageEngine
import StoreAPI
import Synchronization
import Threading
import WireProtocol

/// One node of the cluster: its log, its state, its groups and the threads that run them. The APIs
/// reach it through `NodeStore`.
package final class Node: Sendable {
    package let configuration: NodeConfiguration
    package let id: NodeID
    package let cluster: ClusterID
    package let incarnation: UInt64
    let logger: Logger
    let metrics = NodeMetrics()
    let completions = CompletionTable()
    /// Reads of this node's clients, and its own, from when they are asked until they are answered.
    let waitingReads = Mutex(Backlog())
    let clientServers = Mutex<[RPCServer]>([])
    let board = StatusBoard()
    let remover: Remover
    let stateGuard: StateGuard
    let engine: RocksDBEngine
    let stores: KeyspaceRegistry
    let directory: DataDirectory
    let directories: MemberDirectories
    /// Serves watchers.
    let watching: WatchService
    let origin: ClusterOrigin
    let roster: PeerRoster
    let keeper = MembershipKeeper()
    let levels: LevelTracker
    let clock: ClusterClock
    let pipelines = PipelineBoard()
    /// What this node has last heard of the cluster's alarms.
    let alarmBoard = Mutex(AlarmRecord())
    /// How the keyspaces' groups stand with the zone rule.
    let zoneBoard = Mutex<[GroupID: ZoneStanding]>([:])
    /// Cancelled when the node stops.
    private let chores = Mutex<[Task<Void, Never>]>([])
    let eventLoops: any EventLoopGroup
    /// This member has been removed from the cluster: told once, from a thread of its own.
    let wasRemoved: @Sendable (String) -> Void
    private let log: ReplicatedLog
    let transport: PeerTransport
    let consensusMailbox = Mailbox<NodeEvent>(capacity: NodeLimits.consensusMailbox)
    /// Of consensus.
    let turns: Turns<NodeEvent>
    let logMailbox = Mailbox<AppendBatch>(capacity: NodeLimits.internalMailbox)
    let applyMailbox = Mailbox<ApplyEvent>(capacity: NodeLimits.internalMailbox)
    let readMailbox = Mailbox<ReadWork>(capacity: NodeLimits.readMailbox, sharedByTakers: true)
    let scanMailbox = Mailbox<ReadWork>(capacity: NodeLimits.waitingScans, sharedByTakers: true)
    let feedMailbox = Mailbox<ReadWork>(capacity: NodeLimits.waitingFeeds, sharedByTakers: true)
    let leaseMailbox = Mailbox<LeaseEvent>(capacity: NodeLimits.leaseQuestions)
    let fetchMailbox = Mailbox<FetchWork>(
        capacity: NodeLimits.internalMailbox, sharedByTakers: true)
    let snapshotSourceMailbox = Mailbox<SnapshotSource.Event>(capacity: NodeLimits.snapshotMessages)
    let snapshotFetcherMailbox = Mailbox<SnapshotFetcher.Event>(
        capacity: NodeLimits.snapshotMessages)
    let exchangeMailbox = Mailbox<DigestExchange.Event>(capacity: NodeLimits.integrityMessages)
    private let trimmer: LogTrimmer
    private let scrubber: Scrubber?
    /// What was committed, as far as this node's disk says, when it was opened.
    let committedAtOpen: [GroupID: LogIndex]
    private let threads = Mutex<Threads>(Threads())
    /// Held while it is written.
    let addressBook = Mutex(())
    /// Begins anew, above all before, with each incarnation: a refusal that was meant for a
    /// proposal of an earlier start must not fit one of this.
    private let sequence: Atomic<UInt64>
    private let isStopping = Atomic(false)
    let fatal: @Sendable (String) -> Void

    private struct Threads {
        var consensus: DedicatedThread?
        var log: DedicatedThread?
        var apply: DedicatedThread?
        var leases: DedicatedThread?
        var reads: [DedicatedThread] = []
        var removal: DedicatedThread?
        var snapshots: [DedicatedThread] = []
        /// The one that scrubs, and the one that compares.
        var integrity: [DedicatedThread] = []
    }

    /// The groups that a node opens at its start, one for each built-in keyspace.
    static let groupIDs: [GroupID] = KeyspaceID.all.map(\.group)

    /// Opens the node's directory and brings back what it holds; serves nobody yet.
    ///
    /// - Parameters:
    ///   - joining: what `ClusterJoining` found, for a first start in a running cluster.
    ///   - removed: called once when the member has been removed from the cluster: to be stopped in
    ///     order, and not to be started again. Without it that is `fatal`.
    ///   - fatal: called once from any thread when the node cannot go on (a failed sync,
    ///     a state machine that cannot apply): the process must end, and may then be started again.
    package static func open(
        _ configuration: NodeConfiguration, joining: ClusterOrigin? = nil,
        eventLoops: any EventLoopGroup, logger: Logger,
        removed: (@Sendable (String) -> Void)? = nil,
        fatal: @escaping @Sendable (String) -> Void
    ) throws(ConfigurationError) -> Node {
        let known = try ClusterOrigin.read(in: configuration.dataDirectory)
        let origin = known ?? joining ?? ClusterOrigin(founding: configuration)
        try origin.check(configuration)
        let directory = try DataDirectory.open(
            path: configuration.dataDirectory, cluster: origin.cluster, node: origin.node)
        if known == nil { try origin.write(in: directory.path) }
        // Who is a member now stands in what is to be opened.
        let members = try ClusterOrigin.addresses(in: directory.path) ?? origin.members
        let hasPeers = members.contains { $0.node != origin.node }
        let (log, recovered) = try openLog(
            directory, configuration, seats: seats(of: origin), hasPeers: hasPeers, logger: logger)
        directory.removeDiscardedState()
        var mark = try RebuildMark.read(in: directory.path)
        let disputes = try Dispute.read(in: directory.path)
        let (engine, stores) = try openState(
            directory, &mark, settings: configuration.engineSettings,
            mergingLeaves: configuration.diskReserveBytes / 2, hasPeers: hasPeers, logger: logger)
        for group in disputes.keys { stores[group]?.setTrust(.disputed) }
        try directory.markInitialized()
        return try Node(
            configuration, origin: origin, directory: directory, log: log, recovered: recovered,
            engine: engine, stores: stores, mark: mark, disputes: disputes, members: members,
            eventLoops: eventLoops, logger: logger,
            removed: removed ?? fatal, fatal: fatal)
    }

    private let multi: MultiRaft

    private init(
        _ configuration: NodeConfiguration, origin: ClusterOrigin, directory: DataDirectory,
        log: ReplicatedLog, recovered: [GroupID: RecoveredGroup], engine: RocksDBEngine,
        stores: KeyspaceRegistry, mark: RebuildMark, disputes: [GroupID: Dispute],
        members: [ClusterMember], eventLoops: any EventLoopGroup, logger: Logger,
        removed: @escaping @Sendable (String) -> Void,
        fatal: @escaping @Sendable (String) -> Void
    ) throws(ConfigurationError) {
        self.configuration = configuration
        self.origin = origin
        self.eventLoops = eventLoops
        wasRemoved = removed
        turns = Turns(mailbox: consensusMailbox)
        self.directory = directory
        self.log = log
        self.engine = engine
        self.stores = stores
        let records = try Self.membershipRecords(stores)
        let roster = PeerRoster(
            records.membership ?? Membership(members: members), revision: records.revision)
        self.roster = roster
        levels = LevelTracker(directory.identity.level)
        clock = ClusterClock(own: origin.node)
        clock.update(roster.current.membership)
        // Some of the parts are made before the node that they call.
        let callee = Callee()
        let stateGuard = StateGuard(
            stores: stores, directory: directory, mark: mark, disputes: disputes,
            consensus: consensusMailbox, roster: roster, own: origin.node, metrics: metrics,
            logger: logger, untrusted: { callee.node?.endWatches(of: $0) }, fatal: fatal)
        self.stateGuard = stateGuard
        remover = Remover(
            stores: stores, engine: engine, metrics: metrics,
            failed: { stateGuard.failed($0, in: $1, $2) }, fatal: fatal)
        trimmer = LogTrimmer(
            stores: stores, engine: engine, log: log, bytesKept: configuration.logBytesKept,
            consensus: consensusMailbox, metrics: metrics, logger: logger, stateGuard: stateGuard,
            fatal: fatal)
        scrubber =
            configuration.scrubBytesPerSecond == 0
            ? nil
            : Scrubber(
                environment: Scrubber.Environment(
                    stores: stores, engine: engine, log: log, board: board,
                    exchange: exchangeMailbox, stateGuard: stateGuard, trimmer: trimmer,
                    metrics: metrics, logger: logger, path: directory.path,
                    bytesPerSecond: configuration.scrubBytesPerSecond,
                    interval: configuration.scrubInterval))
        self.logger = logger
        self.fatal = fatal
        id = origin.node
        cluster = origin.cluster
        incarnation = directory.identity.incarnation
        var generator = SystemRandomNumberGenerator()
        // A volume that comes back as it was counts its incarnations a second time, and the log still
        // holds what the first of that number proposed.
        sequence = Atomic(generator.next() >> 1)

        watching = WatchService(
            stores: stores,
            environment: WatchService.Environment(
                board: board,
                progressInterval: configuration.watchProgressInterval,
                electionTimeout: configuration.electionTimeout, stateGuard: stateGuard))

        let own = origin.node
        let groups = try Self.openGroups(
            configuration, origin, recovered: recovered, stores: stores, directory: directory,
            generator: &generator)
        let settings = Self.raftSettings(configuration)
        multi = MultiRaft(
            node: own, incarnation: directory.identity.incarnation,
            settings: MultiRaftSettings(
                heartbeatTicks: settings.heartbeatTicks,
                electionTimeoutTicks: settings.electionTimeoutTicks,
                maxPendingProposals: NodeLimits.pendingProposals,
                maxWaitingReads: NodeLimits.waitingReads,
                maxApplyBacklog: NodeLimits.applyBacklogEntries),
            groups: groups, seed: generator.next())
        committedAtOpen = Dictionary(
            uniqueKeysWithValues: groups.filter { stores[$0.group] != nil }.map {
                ($0.group, $0.commitIndex)
            })

        let directories = try MemberDirectories(path: directory.path)
        self.directories = directories
        let seat = PeerTransport.Own(
            id: own, incarnation: directory.identity.incarnation,
            directory: directory.identity.directory, directories: directories,
            promise: settings.promiseNanoseconds,
            forgotten: { callee.node?.stopAsForgotten() }, roster: roster,
            membership: { callee.node?.received($0, from: $1) },
            stranger: { _ in callee.node?.askAround() },
            answer: { callee.node?.clusterRoster() }, levels: levels,
            probe: { callee.node?.probe() }, probed: { callee.node?.received($0, from: $1) })
        transport = PeerTransport(
            own: seat, cluster: origin.cluster,
            peers: roster.current.membership.members.compactMap(PeerTransport.Peer.init),
            security: configuration.peerSecurity, group: eventLoops, logger: logger,
            metrics: metrics, silence: configuration.electionTimeout * 3
        ) { [consensusMailbox, turns] batch, from in
            // A node that stops says nothing: its peers elect another leader, and what is in no log
            // by then is sent to that one.
            turns.post(.peer(batch, from: from)) || consensusMailbox.hasClosed
        } receiveLeases: { [leaseMailbox] traffic, from in
            _ = leaseMailbox.post(.traffic(traffic, from: from))
        } receiveSnapshots: { [snapshotSourceMailbox, snapshotFetcherMailbox] message, from in
            switch message {
            case .wanted(let wanted): _ = snapshotSourceMailbox.post(.wanted(wanted, from: from))
            case .part(let part): _ = snapshotFetcherMailbox.post(.found(part, from: from))
            }
        } receiveIntegrity: { [exchangeMailbox] message, from in
            _ = exchangeMailbox.post(.heard(message, from: from))
        }
        callee.node = self
    }

    /// Filled once, before the transport listens or dials.
    private final class Callee: Sendable {
        private let held = Mutex<WeakNode>(WeakNode())
        private struct WeakNode: Sendable { weak var node: Node? }
        var node: Node? {
            get { held.withLock { $0.node } }
            set { held.withLock { $0.node = newValue } }
        }
    }

    /// A peer remembers another data directory of this member.
    func stopAsForgotten() {
        fatal(
            "member \(id) (\(configuration.name)) of this cluster had another data directory than "
                + "\(directory.path): its votes and its log are lost, and it must not take part as if "
                + "it remembered. Start it with the directory that it had, or "
                + Replacement.steps(for: id))
    }

    /// Begins to take part in the cluster. The clients' listeners may be opened once it returns.
    package func start() async throws(ConfigurationError) {
        try await outlastEarlierPromise()
        let clocks = try leaseClocks()
        try await transport.listen(
            on: configuration.listenPeerURLs, limits: configuration.processLimits)
        transport.dial()
        let committer = GroupCommitter(
            log: log, mailbox: logMailbox, consensus: consensusMailbox,
            takeTurn: { [turns] in turns.take() }, metrics: metrics,
            send: { [transport] batch in
                // None of them carries commands to a leader, which would have to be told of: those
                // wait for nothing and leave with the turn.
                _ = transport.send(batch)
            }, fatal: fatal, quarantined: { [stateGuard] in stateGuard.takeUnneeded() })
        let repair = LogRepair(
            log: log, consensus: consensusMailbox, metrics: metrics, logger: logger)
        let applier = Applier(
            stores: stores, repair: repair, mailbox: applyMailbox, consensus: consensusMailbox,
            takeTurn: { [turns] in turns.take() }, leases: leaseMailbox, completions: completions,
            remover: remover, own: id, incarnation: incarnation, metrics: metrics,
            watchFeed: watching.feed, stateGuard: stateGuard, board: board, fatal: fatal)
        let pool = ReadPool(stores: stores, mailbox: readMailbox, stateGuard: stateGuard)
        let scans = ReadPool(stores: stores, mailbox: scanMailbox, stateGuard: stateGuard)
        let feedReads = ReadPool(stores: stores, mailbox: feedMailbox, stateGuard: stateGuard)
        let fetcher = LogFetcher(
            repair: repair, mailbox: fetchMailbox, consensus: consensusMailbox)
        let environment = ConsensusLoop.Environment(
            log: logMailbox, apply: applyMailbox, reads: readMailbox, fetches: fetchMailbox,
            leases: leaseMailbox, snapshotSource: snapshotSourceMailbox,
            snapshotFetcher: snapshotFetcherMailbox, transport: transport,
            completions: completions, board: board,
            metrics: metrics, logger: logger, stateGuard: stateGuard, clock: clock,
            tick: Self.tickNanoseconds(configuration),
            served: Set(stores.keys), membershipChanged: { [keeper] in keeper.wake() },
            fatal: fatal)
        let multi = multi
        watching.start()
        let keeper = leaseEnvironment(mailbox: leaseMailbox, consensus: consensusMailbox)
        let firstToken = sequence.load(ordering: .relaxed)
        let source = SnapshotSource(
            stores: stores, mailbox: snapshotSourceMailbox, consensus: consensusMailbox,
            metrics: metrics, send: { [transport] in transport.send($0, to: $1) },
            stateGuard: stateGuard, logBytesKept: configuration.logBytesKept,
            logWritten: { [log] in log.writtenBytes })
        let fetcherEnvironment = SnapshotFetcher.Environment(
            stores: stores, mailbox: snapshotFetcherMailbox, apply: applyMailbox,
            consensus: consensusMailbox, leases: leaseMailbox, watchFeed: watching.feed,
            remover: remover, stateGuard: stateGuard, metrics: metrics, logger: logger,
            send: { [transport] in transport.send($0, to: $1) },
            bytesLeft: { [directory] in directory.reserve.disk?.left },
            bytesLeftMin: configuration.spaceWatch.leftMin, fatal: fatal)
        let exchange = DigestExchange.Environment(
            own: id, stores: stores, mailbox: exchangeMailbox, roster: roster,
            stateGuard: stateGuard, metrics: metrics,
            reaches: { [transport] in transport.reaches($0) },
            send: { [transport] in transport.send(integrity: $0, to: $1) })
        threads.withLock { threads in
            threads.integrity = [
                DedicatedThread(name: "spine-digests") {
                    DigestExchange(environment: exchange, firstQuestion: firstToken).run()
                }
            ]
            if let scrubber {
                threads.integrity.append(DedicatedThread(name: "spine-scrub") { scrubber.run() })
            }
            threads.log = DedicatedThread(name: "spine-log") { committer.run() }
            threads.apply = DedicatedThread(name: "spine-apply") { applier.run() }
            threads.leases = DedicatedThread(name: "spine-leases") {
                LeaseKeeper(environment: keeper, clocks: clocks, firstToken: firstToken).run()
            }
            threads.reads = (0..<NodeLimits.readThreads).map { number in
                DedicatedThread(name: "spine-read-\(number)") { pool.run() }
            }
            threads.reads += (0..<NodeLimits.scanThreads).map { number in
                DedicatedThread(name: "spine-scan-\(number)") { scans.run() }
            }
            threads.reads += (0..<NodeLimits.feedThreads).map { number in
                DedicatedThread(name: "spine-feed-\(number)") { feedReads.run() }
            }
            threads.reads.append(DedicatedThread(name: "spine-fetch") { fetcher.run() })
            threads.removal = DedicatedThread(name: "spine-removal") { [remover] in remover.run() }
            threads.snapshots = [
                DedicatedThread(name: "spine-snap-out") { source.run() },
                DedicatedThread(name: "spine-snap-in") {
                    SnapshotFetcher(environment: fetcherEnvironment, firstQuestion: firstToken)
                        .run()
                },
                DedicatedThread(name: "spine-trim") { [trimmer] in trimmer.run() },
            ]
            threads.consensus = DedicatedThread(name: "spine-raft") { [turns] in
                turns.run(ConsensusLoop(environment: environment, multi: multi))
            }
        }
        await replayed()
        Task { await keepMembership() }
        self.keeper.wake()
        Task { await publishMember() }
        chores.withLock {
            $0 = [
                Task { await watchSpace() }, Task { await watchIntegrity() },
                Task { await compactRegularly() }, Task { await letGoRegularly() },
                Task { await watchZones() }, Task { await probePeers() },
            ]
        }
    }

    /// How long a start waits for what other members have to mend before it serves the rest.
    private static let damagedReplayPatience: Duration = .seconds(60)

    /// Waits until this node's state is again what it was known to be: a serializable read asks
    /// nobody, and must not show a client less than it has seen here before.
    private func replayed() async {
        let deadline = ContinuousClock.now + Self.damagedReplayPatience
        for (group, index) in committedAtOpen {
            // Nothing is read from a state that another is to take the place of.
            while let store = stores[group], store.appliedIndex < index, store.trust == .trusted {
                if isStopping.load(ordering: .relaxed) { return }
                // An entry may be damaged, or need what is, and nobody be there to give it: the rest is served.
                if ContinuousClock.now > deadline,
                    stateGuard.isDamaged(group) || !log.damaged(of: group).isEmpty
                {
                    break
                }
                try? await Task.sleep(for: .milliseconds(5))
            }
        }
    }

    /// How long a request may take.
    package var requestTimeout: Duration {
        configuration.requestPatience + configuration.electionTimeout * 2
    }

    /// Of a request that comes now: of `enduringNanoseconds`, which consensus goes by.
    var requestDeadline: UInt64 { enduringNanoseconds() + requestTimeout.nanoseconds }

    var feeds: FeedBoard { watching.feed.feeds }

    /// Ends every watch stream, feed and pipeline. To be called before the clients' listeners are stopped: what
    /// keeps a stream open keeps its connection.
    package func endWatches() {
        watching.end()
        feeds.end()
        pipelines.end()
    }

    /// The group's state is not to be shown any more: whoever follows it goes on at another member, and does not
    /// wait here for news that do not come. Any thread.
    private func endWatches(of group: GroupID) {
        watching.endWatches(of: group)
        feeds.end(of: group)
    }

    /// Stops in order: no more requests, then the threads from the first to the last in the path of
    /// a write, then the state on disk, so that the next start replays nothing.
    package func stop() async {
        guard !isStopping.exchange(true, ordering: .acquiringAndReleasing) else { return }
        let threads = threads.withLock { threads in
            defer { threads = Threads() }
            return threads
        }
        keeper.stop()
        keeper.hurry()
        chores.withLock(\.self).forEach { $0.cancel() }
        // First: a snapshot that is being installed needs the others to the end.
        snapshotSourceMailbox.close()
        snapshotFetcherMailbox.close()
        trimmer.close()
        scrubber?.close()
        exchangeMailbox.close()
        await join(threads.snapshots + threads.integrity)
        consensusMailbox.close()
        logMailbox.close()
        leaseMailbox.close()
        await join([threads.consensus, threads.log, threads.leases].compactMap(\.self))
        applyMailbox.close()
        readMailbox.close()
        scanMailbox.close()
        feedMailbox.close()
        fetchMailbox.close()
        remover.close()
        await join(
            [threads.apply, threads.removal].compactMap(\.self) + threads.reads
                + watching.close())
        for completion in completions.takeAll() { completion(.failure(.outcomeUnknown)) }
        await transport.close()
        // What hinders it is told by whoever closes the engine.
        for store in stores.values { try? store.keepCounts() }
        do throws(StorageError) { try engine.close() } catch {
            logger.error("the state could not be flushed, the next start replays it: \(error)")
        }
        directory.release()
    }

    private func join(_ threads: [DedicatedThread]) async {
        await withCheckedContinuation { continuation in
            // Joining blocks, so it gets a thread of its own.
            _ = DedicatedThread(name: "spine-join") {
                for thread in threads { thread.join() }
                continuation.resume()
            }
        }
    }

    // MARK: - Requests

    /// Proposes a command; `completion` is called once, from any thread, and must not block.
    package func submit(
        _ body: Command.Body, to keyspace: KeyspaceID,
        completion: @escaping @Sendable (Result<CommandOutcome, NodeError>) -> Void
    ) {
        let store = stores[keyspace.group]
        // It would be carried out, and its client could not be told how.
        guard store?.takes(body) != false else {
            return completion(.failure(.untrusted))
        }
        guard store?.alarms.refusal(of: body) != nil else {
            return propose(body, to: keyspace, completion: completion)
        }
        refusalByAlarms(of: body, in: keyspace) { [self] refusal in
            if let refusal { return completion(.failure(.refused(refusal))) }
            propose(body, to: keyspace, completion: completion)
        }
    }

    private func propose(
        _ body: Command.Body, to keyspace: KeyspaceID,
        completion: @escaping @Sendable (Result<CommandOutcome, NodeError>) -> Void
    ) {
        guard let proposal = prepare(body, for: keyspace, completion) else { return }
        if !turns.post(.propose(proposal)) {
            completions.take(proposal.sequence)?(.failure(.overloaded))
        }
    }

    /// Notes who waits for the command. Nil: `completion` has been told why it cannot be proposed.
    func prepare(
        _ body: Command.Body, for keyspace: KeyspaceID, _ completion: @escaping ProposalCompletion
    ) -> NodeProposal? {
        func refuse(_ error: NodeError) -> NodeProposal? {
            completion(.failure(error))
            return nil
        }
        guard !isStopping.load(ordering: .relaxed) else { return refuse(.stopping) }
        let refusal = body.resourceWriteRefusal(
            in: keyspace, isResourceKey: configuration.isResourceKey)
        if let refusal { return refuse(.refused(refusal)) }
        let sequence = sequence.wrappingAdd(1, ordering: .relaxed).oldValue
        let command = Command(
            id: ProposalID(node: id, incarnation: incarnation, sequence: sequence), body: body
        ).encode()
        guard command.count <= RequestLimits.commandBytes else {
            return refuse(.tooLarge(bytes: command.count, limit: RequestLimits.commandBytes))
        }
        guard completions.insert(completion, sequence: sequence, bytes: command.count) else {
            return refuse(.overloaded)
        }
        board.requested(keyspace.group)
        return NodeProposal(
            sequence: sequence, group: keyspace.group, command: command,
            deadline: MonotonicTime(nanoseconds: requestDeadline))
    }

    /// Reads the keyspace; `run` is called once on a thread that may wait for the disk.
    ///
    /// - Parameters:
    ///   - linearizable: false reads what this node has applied, without asking anybody.
    ///   - isProbe: only asks whether this member is ready, which is no reason for it to hurry (`Replays`).
    package func read(
        _ keyspace: KeyspaceID, linearizable: Bool, isProbe: Bool = false,
        run: @escaping @Sendable (Result<RecordReader, NodeError>) -> Void
    ) {
        guard !isStopping.load(ordering: .relaxed) else { return run(.failure(.stopping)) }
        // It would wait for the state that is to come.
        guard stores[keyspace.group]?.trust == .trusted else { return run(.failure(.untrusted)) }
        if linearizable && !isProbe { board.requested(keyspace.group) }
        waitingReads.withLock { $0.add() }
        let waiter = ReadWaiter(deadline: requestDeadline, asked: enduringNanoseconds()) {
            [self] result in
            run(result)
            let now: UInt64? = if case .success = result { monotonicNanoseconds() } else { nil }
            waitingReads.withLock { $0.remove(answeredAt: now) }
        }
        let posted =
            linearizable
            ? turns.post(.read(keyspace.group, waiter))
            : readMailbox.post(ReadWork(group: keyspace.group, waiters: [waiter]))
        if !posted { waiter.run(.failure(.overloaded)) }
    }

    /// The term of the entry applied last, once a linearizable read could be served; `run` is called
    /// once, from any thread, and must not block.
    func confirm(
        _ keyspace: KeyspaceID, run: @escaping @Sendable (Result<Term, NodeError>) -> Void
    ) {
        guard !isStopping.load(ordering: .relaxed) else { return run(.failure(.stopping)) }
        guard let store = stores[keyspace.group] else {
            preconditionFailure("no group \(keyspace.group)")
        }
        guard store.trust == .trusted else { return run(.failure(.untrusted)) }
        let waiter = ConfirmWaiter(deadline: requestDeadline) { run($0.map { store.appliedTerm }) }
        if !turns.post(.confirm(keyspace.group, waiter)) { run(.failure(.overloaded)) }
    }

    /// Groups without records (`NodeConfiguration.idleGroups`).
    var idleGroups: Int { origin.idleGroups }

    /// As `confirm`, of one of those groups.
    ///
    /// - Parameter number: below `idleGroups`.
    func confirmIdle(
        _ number: UInt32, run: @escaping @Sendable (Result<Void, NodeError>) -> Void
    ) {
        let group = GroupID(Self.firstIdleGroup + number)
        let waiter = ConfirmWaiter(deadline: requestDeadline, run: run)
        if !turns.post(.confirm(group, waiter)) { run(.failure(.overloaded)) }
    }

    /// Asks the leader about a lease; `completion` is called once, from any thread, and must not block.
    package func ask(
        _ kind: LeaseQuestion.Kind, _ lease: LeaseID, in keyspace: KeyspaceID,
        completion: @escaping @Sendable (Result<LeaseReply.Outcome, NodeError>) -> Void
    ) {
        guard !isStopping.load(ordering: .relaxed) else { return completion(.failure(.stopping)) }
        let request = LeaseRequest(
            group: keyspace.group, lease: lease, kind: kind,
            deadline: monotonicNanoseconds() + requestTimeout.nanoseconds, completion: completion)
        if !leaseMailbox.post(.asked(request)) { completion(.failure(.overloaded)) }
    }

    /// Hands leadership of the keyspace to another member; `done` is called once, from any thread,
    /// and must not block.
    func transferLeader(
        of keyspace: KeyspaceID, to target: NodeID,
        done: @escaping @Sendable (Result<Void, LeaderTransferError>) -> Void
    ) {
        let transfer = LeaderTransfer(target: target, done: done)
        if !consensusMailbox.post(.transfer(keyspace.group, transfer)) { done(.failure(.failed)) }
    }

    package func submit(
        _ body: Command.Body, to keyspace: KeyspaceID
    ) async -> Result<CommandOutcome, NodeError> {
        await withCheckedContinuation { continuation in
            submit(body, to: keyspace) { continuation.resume(returning: $0) }
        }
    }

    /// The value that `body` computes on a reading thread.
    package func read<Value: Sendable>(
        _ keyspace: KeyspaceID, linearizable: Bool = true, isProbe: Bool = false,
        _ body: @escaping @Sendable (RecordReader) throws(RecordReadFailure) -> Value
    ) async -> Result<Value, NodeError> {
        await withCheckedContinuation { continuation in
            read(keyspace, linearizable: linearizable, isProbe: isProbe) { result in
                continuation.resume(
                    returning: result.flatMap { reader in
                        do throws(RecordReadFailure) {
                            return .success(try body(reader))
                        } catch {
                            return .failure(self.failed(error, of: reader))
                        }
                    })
            }
        }
    }

    package func status(of keyspace: KeyspaceID) -> GroupStatus? {
        board.status(of: keyspace.group)
    }

    /// Entries of the keyspace's log whose contents are lost here, and have not come back yet.
    func damagedEntries(of keyspace: KeyspaceID) -> UInt64 {
        log.damaged(of: keyspace.group).reduce(0) { count, range in
            count + range.upperBound.rawValue - range.lowerBound.rawValue + 1
        }
    }

    /// Bytes of the state on disk and in memtables.
    var stateBytes: Int { Int(engine.diskBytes + engine.memtableBytes) }
}

extension Node {
    /// What a read that gave no answer means for its client. When it is this node's data that cannot
    /// be trusted, another member's take their place, or the node stops.
    func failed(_ failure: RecordReadFailure, of reader: RecordReader) -> NodeError {
        switch failure {
        case .refused(let refusal): return .refused(refusal)
        case .store(let error):
            return stateGuard.failed(
                error, in: reader.group, of: reader.generation, "the state cannot be read")
                ? .untrusted : .storage("\(error)")
        }
    }
}

extension RecordStore {
    /// Alarms are taken while members differ: they are what stops the other keyspaces' writes.
    func takes(_ body: Command.Body) -> Bool {
        switch trust {
        case .trusted: true
        case .disputed: if case .alarms = body { true } else { false }
        case .distrusted: false
        }
    }
}

extension Duration {
    /// Of a duration that is not negative and below 500 years.
    var nanoseconds: UInt64 {
        let (seconds, attoseconds) = components
        return UInt64(seconds) * 1_000_000_000 + UInt64(attoseconds / 1_000_000_000)
    }
}
