import Glibc
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Synchronization
import Threading

/// The watching thread, `spine-watch`: it runs a `WatchHub` for each watched keyspace, and hands what
/// the hubs say to the subscribers. Nothing waits for it: the apply thread leaves what it
/// applied in `WatchFeed`, event loops post what clients ask. What has to be read from disk is read
/// by a second thread, `spine-watch-io`, one read at a time for each keyspace.
final class WatchService: Sendable {
    private let stores: KeyspaceRegistry
    private let inputs = Mailbox<WatchInput>(capacity: NodeLimits.internalMailbox)
    private let reads = Mailbox<Read>(capacity: NodeLimits.internalMailbox)
    let feed: WatchFeed
    let gauges = WatchGauges()
    private let environment: Environment
    private let lastStream = Atomic<UInt64>(0)
    private let threads = Mutex<[DedicatedThread]>([])
    private let hasStopped = Atomic(false)

    /// What the threads need of their node.
    struct Environment: Sendable {
        var board: StatusBoard
        var progressInterval: Duration
        var electionTimeout: Duration
        var stateGuard: StateGuard
    }

    /// Until what is damaged is read again: another state may take its place.
    private static let pause: UInt32 = 100_000  // microseconds
    /// Tries to read what is damaged: longer than it takes to give the state up for another.
    private static let failuresMax = 100

    private struct Read: Sendable {
        var group: GroupID
        var epoch: UInt64
        var read: WatchRead
        var failures = 0
    }

    init(stores: KeyspaceRegistry, environment: Environment) {
        self.stores = stores
        self.environment = environment
        feed = WatchFeed { [inputs] in inputs.postRegardless(.applied) }
    }

    var queues: [QueueLength] {
        [
            QueueLength("watch", inputs), QueueLength("watch_reads", reads),
            QueueLength("watch_event_bytes", feed.bytes, of: WatchFeed.bytesMax),
        ]
    }

    func start() {
        threads.withLock { threads in
            threads.append(DedicatedThread(name: "spine-watch") { self.run() })
            threads.append(DedicatedThread(name: "spine-watch-io") { self.readFromDisk() })
        }
    }

    /// Ends every stream with `etcdserver: server stopped`. New ones are refused from now on.
    func end() {
        guard !hasStopped.exchange(true, ordering: .acquiringAndReleasing) else { return }
        inputs.postRegardless(.stop)
    }

    /// Ends the group's streams: their clients ask another member. Any thread.
    func endWatches(of group: GroupID, with error: NodeError) {
        inputs.postRegardless(.unreadable(group, error))
    }

    /// Ends the streams and hands over the threads, which end by themselves.
    func close() -> [DedicatedThread] {
        end()
        inputs.close()
        reads.close()
        return threads.withLock { threads in
            defer { threads = [] }
            return threads
        }
    }

    func open(
        _ keyspace: KeyspaceID, needsLeader: Bool, subscriber: any WatchSubscriber
    ) -> any WatchSession {
        let id = lastStream.wrappingAdd(1, ordering: .relaxed).newValue
        let handler = WatchStream(
            session: WatchStream.Session(id: WatchStreamID(id), inputs: inputs), keyspace: keyspace,
            needsLeader: needsLeader, subscriber: subscriber)
        if needsLeader, !hasLeader(keyspace.group) {
            handler.end(.noLeader)
        } else if !inputs.postRegardless(.opened(handler)) {
            handler.end(.stopping)
        }
        return handler.session
    }

    private func hasLeader(_ group: GroupID) -> Bool {
        environment.board.status(of: group)?.leader != nil
    }

    // MARK: The watching thread

    private func run() {
        let loop = WatchLoop(
            stores: stores, feed: feed, gauges: gauges, environment: environment,
            post: { [reads] group, epoch, read in
                reads.postRegardless(Read(group: group, epoch: epoch, read: read))
            })
        var batch: [WatchInput] = []
        while inputs.take(into: &batch, until: loop.deadline) { loop.turn(batch) }
        loop.stop()
    }

    // MARK: The reading thread

    private func readFromDisk() {
        while let work = reads.takeOne() {
            guard let store = stores[work.group] else {
                preconditionFailure("no group \(work.group)")
            }
            do throws(RecordStoreError) {
                let result = try store.makeReader().read(work.read)
                inputs.postRegardless(.read(work.group, epoch: work.epoch, result))
            } catch {
                guard
                    environment.stateGuard.failed(
                        error, in: work.group, "failed to read events for a watch")
                else { return }
                var next = work
                next.failures += 1
                if next.failures < Self.failuresMax, store.trust == .trusted {
                    usleep(Self.pause)
                    reads.postRegardless(next)
                } else {
                    endWatches(of: work.group, with: .untrusted)
                }
            }
        }
    }
}

/// What `/metrics` says of watching.
final class WatchGauges: Sendable {
    let streams = Gauge()
    let watchers = Gauge()
    /// Watchers that are behind.
    let slowWatchers = Gauge()
    let events = Counter()
}
