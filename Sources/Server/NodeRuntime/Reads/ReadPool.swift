import Consensus
import Primitives
import RecordStore
import ReplicatedLog
import StoreAPI
import Threading

/// Reads that may be answered from the state as it is now.
struct ReadWork: Sendable {
    var group: GroupID
    var waiters: [ReadWaiter]
}

/// The threads that read from the engine, so that neither consensus nor an event loop waits for the
/// disk.
final class ReadPool: Sendable {
    private let stores: KeyspaceRegistry
    private let mailbox: Mailbox<ReadWork>
    private let stateGuard: StateGuard

    init(
        stores: KeyspaceRegistry, mailbox: Mailbox<ReadWork>, stateGuard: StateGuard
    ) {
        self.stores = stores
        self.mailbox = mailbox
        self.stateGuard = stateGuard
    }

    /// A thread's body. Takes one batch at a time, so that a long scan holds up its own batch and
    /// the other threads go on with the rest.
    func run() {
        while let work = mailbox.takeOne() {
            guard let store = stores[work.group] else {
                for waiter in work.waiters { waiter.run(.failure(.untrusted)) }
                continue
            }
            do throws(RecordStoreError) {
                let reader = try store.makeReader()
                for waiter in work.waiters {
                    // Nobody waits for it any more; a scan would only hold up the others.
                    if waiter.deadline <= enduringNanoseconds() {
                        waiter.run(.failure(.readTimedOut))
                    } else if stores.isReplaced(work.group, since: waiter.asked) {
                        waiter.run(.failure(.untrusted))
                    } else {
                        waiter.run(.success(reader))
                    }
                }
            } catch {
                let goesOn = stateGuard.failed(error, in: work.group, "the state cannot be read")
                for waiter in work.waiters {
                    waiter.run(.failure(goesOn ? .untrusted : .storage("\(error)")))
                }
            }
        }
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
