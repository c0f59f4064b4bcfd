import Consensus
import Primitives
import RecordStore
import ReplicatedLog
import StoreAPI
import Synchronization
import Threading

/// Reads that may be answered from the state as it is now. Several threads may serve them, from one reader.
final class ReadWork: JobBatch {
    private let group: GroupID
    private let waiters: [ReadWaiter]
    private let shared: Mutex<RecordReader?>

    /// - Parameter reader: the state to read, if it has been chosen already.
    init(group: GroupID, waiters: [ReadWaiter], reader: RecordReader? = nil) {
        (self.group, self.waiters) = (group, waiters)
        shared = Mutex(reader)
    }

    var count: Int { waiters.count }

    /// May wait for the disk.
    func serve(_ index: Int, from stores: KeyspaceRegistry, _ stateGuard: StateGuard) {
        let waiter = waiters[index]
        do throws(RecordStoreError) {
            guard let reader = try reader(from: stores) else {
                return waiter.run(.failure(.untrusted))
            }
            waiter.serve(with: reader, of: group, in: stores)
        } catch {
            let goesOn = stateGuard.failed(error, in: group, "the state cannot be read")
            waiter.run(.failure(goesOn ? .untrusted : .storage("\(error)")))
        }
    }

    private func reader(from stores: KeyspaceRegistry) throws(RecordStoreError) -> RecordReader? {
        if let known = shared.withLock({ $0 }) { return known }
        // Without the lock, since it may wait for the disk. Any reader made after the batch was posted is new enough.
        let made = try stores[group]?.makeQuickReader()
        if count > 1 { shared.withLock { $0 = made } }
        return made
    }
}

extension ReadWaiter {
    func serve(with reader: RecordReader, of group: GroupID, in stores: KeyspaceRegistry) {
        if stores.isReplaced(group, since: asked) { return run(.failure(.untrusted)) }
        // It has its read index, so it has spent its time in a queue of this node.
        if deadline <= enduringNanoseconds() { return run(.failure(.overloaded)) }
        run(.success(reader))
    }
}

/// Entries that a leader needs from its log for a follower far behind.
struct FetchWork: Sendable {
    var group: GroupID
    var request: FetchRequest
}

/// The thread that reads the log for followers.
final class LogFetcher: Sendable {
    private let repair: LogRepair
    private let mailbox: Mailbox<FetchWork>
    private let consensus: Mailbox<NodeEvent>

    init(repair: LogRepair, mailbox: Mailbox<FetchWork>, consensus: Mailbox<NodeEvent>) {
        self.repair = repair
        self.mailbox = mailbox
        self.consensus = consensus
    }

    /// The thread's body.
    func run() {
        while let work = mailbox.takeOne() {
            let request = work.request
            var entries: [LogEntry]?
            do throws(LogError) {
                entries = try repair.log.entries(
                    of: work.group, from: request.first, through: request.through,
                    maxBytes: request.maxBytes)
            } catch {
                // Damaged, or replaced meanwhile: the answer nil has it tried again.
                repair.begin(
                    after: error, in: work.group, from: request.first, through: request.through)
            }
            consensus.postRegardless(
                .fetched(work.group, FetchedEntries(request: request, entries: entries)))
        }
    }
}
