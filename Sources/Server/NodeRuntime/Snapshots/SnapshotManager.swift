import PeerProtocol
import Primitives
import RecordModel
import RecordStore
import ReplicatedLog
import Threading

/// Truncates the log, and sends and fetches the group snapshots that replace truncated entries.
final class SnapshotManager: NodeComponent {
    let context: NodeContext
    let trimmer: LogTrimmer
    let stager: RestoreStager
    private let storage: NodeStorage
    private let stateGuard: StateGuard
    private let gauge: SpaceGauge
    private let logNeeds = Mailbox<(GroupID, RetentionRequester.Need)>(capacity: 1)

    init(_ context: NodeContext, storage: NodeStorage, stateGuard: StateGuard, gauge: SpaceGauge) {
        self.gauge = gauge
        self.context = context
        self.storage = storage
        self.stateGuard = stateGuard
        stager = RestoreStager(context, stateGuard: stateGuard, gauge: gauge)
        trimmer = LogTrimmer(
            stores: storage.stores, engine: storage.engine, log: storage.log,
            bytesKept: context.configuration.logBytesKept, consensus: context.mailboxes.consensus,
            metrics: context.metrics, logger: context.logger, stateGuard: stateGuard,
            requests: context.mailboxes.retention, retainedBytesMax: { gauge.retainedLogBytesMax },
            fatal: context.fatal)
    }

    func start(
        transport: PeerTransport, watchFeed: WatchFeed, remover: Remover, purger: Purger,
        roster: PeerRoster,
        firstToken: UInt64, in threads: ThreadGroup
    ) {
        let pace = SnapshotPace { [log = storage.log, metrics] in
            log.writtenBytes &+ metrics.readsBegun.value
        }
        let source = SnapshotSource(
            stores: stores, mailbox: mailboxes.snapshotSource, consensus: mailboxes.consensus,
            metrics: metrics, send: { transport.send($0, to: $1) }, stateGuard: stateGuard,
            logBytesKept: configuration.logBytesKept,
            logWritten: { [log = storage.log] in log.writtenBytes }, pace: pace)
        let fetcher = SnapshotFetcher.Environment(
            stores: stores, mailbox: mailboxes.snapshotFetcher, apply: mailboxes.apply,
            consensus: mailboxes.consensus, leases: mailboxes.leases, watchFeed: watchFeed,
            remover: remover, stateGuard: stateGuard, metrics: metrics, logger: logger,
            send: { transport.send($0, to: $1) },
            bytesLeft: { [directory = storage.directory] in directory.reserve.disk?.left },
            bytesLeftMin: configuration.spaceWatch.leftMin,
            admitsSnapshot: { [gauge] in gauge.admitsSnapshot(of: $0, bytes: $1) },
            needsLog: { [logNeeds] in logNeeds.postRegardless(($0, $1)) },
            lacksSpace: { [conditions = context.conditions] in conditions.post(awaitingSpace: $0) },
            purger: purger, pace: pace,
            fatal: context.fatal)
        let requester = RetentionRequester(
            mailbox: logNeeds, appliedIndex: { [stores] in stores[$0]?.appliedIndex },
            send: { [id] group, index in
                for node in roster.replicas(of: group) where node != id {
                    transport.send(SnapshotMessage.retain(group, after: index), to: node)
                }
            })
        threads.start("spine-retain") { requester.run() }
        threads.start("spine-snap-out") { source.run() }
        threads.start("spine-snap-in") {
            SnapshotFetcher(environment: fetcher, firstQuestion: firstToken).run()
        }
        threads.start("spine-trim") { [trimmer] in trimmer.run() }
        stager.start(in: threads)
    }

    func close() {
        mailboxes.snapshotSource.close()
        mailboxes.snapshotFetcher.close()
        logNeeds.close()
        trimmer.close()
        stager.close()
    }
}
