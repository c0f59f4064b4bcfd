import Consensus
import MultiRaft
import Primitives
import RecordStore
import ReplicatedLog
import Threading

/// The path of a write: the Raft groups, and the threads for consensus, the log and apply.
final class Replicator: NodeComponent {
    /// How long a start waits for other members to repair damage before it serves the undamaged data.
    private static let damagedReplayPatience: Duration = .seconds(60)

    let context: NodeContext
    let storage: NodeStorage
    let transport: PeerTransport
    let remover: Remover
    let logTasks = LogTasks()
    /// Each keyspace's commit index on disk when the node was opened.
    let committedAtOpen: [GroupID: LogIndex]
    private let stateGuard: StateGuard
    /// The groups as they were opened. The consensus loop runs a copy.
    private let opened: MultiRaft

    init(
        _ context: NodeContext, storage: NodeStorage, groups: [RaftGroup], seed: UInt64,
        transport: PeerTransport, stateGuard: StateGuard
    ) {
        self.context = context
        self.storage = storage
        self.transport = transport
        self.stateGuard = stateGuard
        remover = Remover(
            stores: storage.stores, engine: storage.engine, metrics: context.metrics,
            failed: { stateGuard.failed($0, in: $1, $2) }, fatal: context.fatal)
        let settings = GroupSetup.raftSettings(context.configuration)
        opened = MultiRaft(
            node: context.id, incarnation: context.incarnation,
            settings: MultiRaftSettings(
                heartbeatTicks: settings.heartbeatTicks,
                electionTimeoutTicks: settings.electionTimeoutTicks,
                maxPendingProposals: NodeLimits.pendingProposals,
                maxWaitingReads: NodeLimits.waitingReads,
                maxApplyBacklog: NodeLimits.applyBacklogEntries),
            groups: groups, seed: seed)
        committedAtOpen = Dictionary(
            uniqueKeysWithValues: groups.filter { storage.stores[$0.group] != nil }.map {
                ($0.group, $0.commitIndex)
            })
    }

    /// Starts the threads that apply entries, read old entries and remove compacted rows.
    func startApply(
        completions: CompletionTable, watchFeed: WatchFeed, purger: Purger, in threads: ThreadGroup
    ) {
        let repair = LogRepair(
            log: storage.log, consensus: mailboxes.consensus, metrics: metrics, logger: logger)
        for lane in mailboxes.apply.lanes {
            let applier = Applier(
                stores: stores, repair: repair, lane: lane, prefetches: mailboxes.prefetches,
                consensus: mailboxes.consensus,
                takeTurn: { [turns = mailboxes.turns] in turns.take() },
                leases: mailboxes.leases, completions: completions, remover: remover, own: id,
                incarnation: context.incarnation, metrics: metrics, watchFeed: watchFeed,
                stateGuard: stateGuard, board: board, purger: purger, marks: storage.marks,
                fatal: context.fatal)
            threads.start("spine-apply") { applier.run() }
        }
        mailboxes.prefetches.start(in: threads) { $0.run($1) }
        let fetcher = LogFetcher(
            repair: repair, mailbox: mailboxes.fetch, consensus: mailboxes.consensus)
        threads.start("spine-fetch") { fetcher.run() }
        threads.start("spine-removal") { [remover] in remover.run() }
    }

    func closeApply() {
        mailboxes.apply.close()
        mailboxes.prefetches.close()
        mailboxes.fetch.close()
        remover.close()
    }

    /// Starts the log thread and the consensus thread.
    func startConsensus(
        completions: CompletionTable, clock: ClusterClock,
        membershipChanged: @escaping @Sendable () -> Void,
        mayRebuild: @escaping @Sendable () -> Bool, in threads: ThreadGroup
    ) {
        let turns = mailboxes.turns
        let committer = GroupCommitter(
            log: storage.log, mailbox: mailboxes.log, consensus: mailboxes.consensus,
            takeTurn: { turns.take() }, metrics: metrics,
            send: { [transport] batch in
                // A failed send needs no report: forwarded commands never wait for a sync.
                _ = transport.send([batch])
            }, fatal: context.fatal, quarantined: { [stateGuard] in stateGuard.takeUnneeded() },
            tasks: logTasks)
        let environment = ConsensusLoop.Environment(
            log: mailboxes.log, apply: mailboxes.apply, reads: context.loopReads,
            fetches: mailboxes.fetch, leases: mailboxes.leases,
            snapshotSource: mailboxes.snapshotSource, snapshotFetcher: mailboxes.snapshotFetcher,
            transport: transport, completions: completions, board: board, metrics: metrics,
            logger: logger, stateGuard: stateGuard, clock: clock,
            tick: GroupSetup.tickNanoseconds(configuration),
            requestNanoseconds: context.requestNanoseconds, served: Set(stores.keys),
            membershipChanged: membershipChanged, mayRebuild: mayRebuild, fatal: context.fatal)
        threads.start("spine-log") { committer.run() }
        threads.start("spine-raft") { [opened] in
            turns.run(
                ConsensusLoop(environment: environment, multi: opened), tick: environment.tick)
        }
    }

    func closeConsensus() {
        mailboxes.consensus.close()
        mailboxes.log.close()
    }

    /// Waits until this node's state is again what it was known to be: a serializable read asks
    /// nobody, and must not show a client less than it has seen here before.
    func replayed() async {
        let deadline = ContinuousClock.now + Self.damagedReplayPatience
        for (group, index) in committedAtOpen {
            // Nothing is read from a state that another is to take the place of.
            while let store = stores[group], store.appliedIndex < index, store.trust == .trusted {
                if context.isStopping { return }
                // An entry may be damaged, or need what is, and nobody be there to give it: the rest is served.
                if ContinuousClock.now > deadline,
                    stateGuard.isDamaged(group) || !storage.log.damaged(of: group).isEmpty
                {
                    break
                }
                try? await Task.sleep(for: .milliseconds(5))
            }
        }
    }
}
