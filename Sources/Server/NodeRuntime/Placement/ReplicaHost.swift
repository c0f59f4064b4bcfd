import EarlierTerms
import Consensus
import Logging
import MultiRaft
import Primitives
import RecordModel
import RecordStore
import ReplicatedLog
import StoreAPI
import Synchronization
import Threading

/// The thread that opens and erases this node's replicas of created keyspaces, as group 0's placements say.
final class ReplicaHost: NodeComponent {
    /// How often a wait for another thread checks whether the node is stopping, in nanoseconds.
    private static let stopCheckInterval: UInt64 = 100_000_000

    private struct Stopping: Error {}

    let context: NodeContext
    private let storage: NodeStorage
    private let stateGuard: StateGuard
    private let logTasks: LogTasks
    private let reclaimer: SpaceReclaimer
    private let changed: @Sendable () -> Void
    private let wishes = Mailbox<(revision: UInt64, entries: [ReplicaList.Entry])>(capacity: 1)
    private let reached: Mutex<ReplicaList>
    /// The last revision that this start has followed completely. A stored list may be only partly at its revision.
    private let followed = Mutex<UInt64?>(nil)

    /// - Parameter changed: called after a replica has been opened or erased.
    init(
        _ context: NodeContext, storage: NodeStorage, list: ReplicaList, stateGuard: StateGuard,
        logTasks: LogTasks, reclaimer: SpaceReclaimer,
        changed: @escaping @Sendable () -> Void
    ) {
        self.context = context
        self.storage = storage
        self.stateGuard = stateGuard
        self.logTasks = logTasks
        self.reclaimer = reclaimer
        self.changed = changed
        reached = Mutex(list)
    }

    /// The replicas on this node, once it has followed the placements up to `revision`.
    var current: ReplicaList { reached.withLock { $0 } }

    func isOpen(_ replica: ReplicaID, of group: GroupID) -> Bool {
        reached.withLock {
            $0.entries.contains { $0.isLive && $0.replica == replica && $0.keyspace.group == group }
        }
    }

    func follow(_ records: PlacementRecords) {
        guard followed.withLock({ $0 != records.revision }),
            records.hasRestored
                || !current.entries.contains(where: { RestoredKeyspaces.includes($0.replica) })
        else {
            return
        }
        let entries = records.placements.compactMap { ReplicaList.Entry(of: $0, on: id) }
        // While the thread is busy, the next look at group 0 repeats it.
        _ = wishes.post((records.revision, entries))
    }

    func close() { wishes.close() }

    /// The thread's body.
    func run() {
        var list = current
        do {
            for entry in list.entries where !entry.isLive { try erase(entry, &list) }
            while let (revision, wanted) = wishes.takeOne(), !wishes.hasClosed {
                guard revision >= list.revision else { continue }
                let before = list.entries
                list.revision = revision
                func isSame(_ a: ReplicaList.Entry, _ b: ReplicaList.Entry) -> Bool {
                    a.keyspace == b.keyspace && a.replica == b.replica
                }
                for entry in before where !wanted.contains(where: { isSame($0, entry) }) {
                    try shut(entry, &list)
                }
                for entry in wanted where !before.contains(where: { isSame($0, entry) }) {
                    try open(entry, &list)
                }
                reached.withLock { $0 = list }
                followed.withLock { $0 = revision }
                if list.entries != before { changed() }
            }
        } catch is Stopping {
            // The next start erases what is half done.
        } catch {
            let what = "a replica cannot be opened or erased"
            if !stateGuard.takesOver(error, what) { context.fatal("\(what): \(error)") }
        }
    }

    /// The replica takes part only after the log has its beginning and the list calls it live.
    private func open(_ entry: ReplicaList.Entry, _ list: inout ReplicaList) throws {
        let group = entry.keyspace.group
        list.entries.append(entry)
        try list.write(in: storage.directory.path)
        try RecordStore.erase(entry.keyspace, in: storage.engine)
        var known = RecoveredGroup(group: group)
        known.hardState.term = entry.firstTerm
        try append(GroupAppend(group: group, isReset: true, hardState: known.hardState))
        list.entries[list.entries.count - 1].isLive = true
        try list.write(in: storage.directory.path)

        let store = try RecordStore(
            engine: storage.engine, group: group, keyspace: entry.keyspace,
            startRevision: entry.startRevision, startsClosed: entry.startsClosed,
            retiredTerms: .fhir)
        var generator = SystemRandomNumberGenerator()
        let raft = try GroupSetup.openGroup(
            known, replica: entry.replica, bootstrap: entry.bootstrap,
            store: store,
            settings: GroupSetup.raftSettings(configuration), storage: storage,
            seed: generator.next())
        mailboxes.digests.postRegardless(.forget(group))
        mailboxes.leases.postRegardless(.opened(group))
        stores.insert(store)
        try wait { mailboxes.consensus.postRegardless(.opened(raft, done: $0)) }
        logger.notice(
            "replica opened",
            metadata: ["keyspace": "\(entry.keyspace)", "replica": "\(entry.replica)"])
    }

    /// Each thread of the write path confirms that it has finished with the group, so that nothing of this replica can
    /// reach a later one.
    private func shut(_ entry: ReplicaList.Entry, _ list: inout ReplicaList) throws {
        let group = entry.keyspace.group
        for index in list.entries.indices where list.entries[index] == entry {
            list.entries[index].isLive = false
        }
        try list.write(in: storage.directory.path)
        reached.withLock { $0 = list }
        try wait { mailboxes.consensus.postRegardless(.closed(group, done: $0)) }
        // The effects of that turn have been posted once the next one runs.
        try waitForConsensus()
        try wait { mailboxes.snapshotFetcher.postRegardless(.forget(group, done: $0)) }
        // Retired first, or the integrity monitor would take it for damaged.
        let store = stores.retire(group)
        stateGuard.closed(group)
        mailboxes.snapshotSource.postRegardless(.forget(group))
        try wait { mailboxes.apply.postRegardless(.hold(group, isHeld: $0)) }
        mailboxes.apply.postRegardless(.discard(group))
        mailboxes.leases.postRegardless(.closed(group))
        store?.waitForRemovalStep()
        try erase(entry, &list)
        try waitForConsensus()
        logger.notice(
            "replica erased",
            metadata: ["keyspace": "\(entry.keyspace)", "replica": "\(entry.replica)"])
    }

    private func erase(_ entry: ReplicaList.Entry, _ list: inout ReplicaList) throws {
        try append(GroupAppend(group: entry.keyspace.group, isReset: true))
        try RecordStore.erase(entry.keyspace, in: storage.engine)
        try reclaimer.add(entry.keyspace)
        stateGuard.forget(entry.keyspace.group)
        list.entries.removeAll { $0.keyspace == entry.keyspace }
        try list.write(in: storage.directory.path)
    }

    private func append(_ work: GroupAppend) throws {
        try wait { done in
            logTasks.add(work, done: done)
            return mailboxes.log.postRegardless(AppendBatch())
        }
    }

    private func waitForConsensus() throws {
        try wait { done in mailboxes.consensus.postRegardless(.tell { _ in done() }) }
    }

    /// - Parameter post: returns false if the other thread has ended.
    private func wait(_ post: (_ done: @escaping @Sendable () -> Void) -> Bool) throws {
        let signal = Mailbox<Bool>(capacity: 1)
        var signals: [Bool] = []
        guard post({ signal.postRegardless(true) }) else { throw Stopping() }
        while signals.isEmpty {
            guard !wishes.hasClosed else { throw Stopping() }
            _ = signal.take(into: &signals, until: monotonicNanoseconds() + Self.stopCheckInterval)
        }
    }
}
