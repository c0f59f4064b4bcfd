import Glibc
import NIOCore
import Primitives
import RecordStore
import RocksDBEngine
import StoreAPI
import Synchronization

/// Starts brief reads on the event loops of their connections, which saves two thread switches. There they read only
/// from memory, within a budget. A read that needs more starts again on a read thread.
///
/// Invariants:
/// 1. A read never runs within a turn of consensus: it is a task of its own on the loop, or runs in its request's task.
/// 2. No read uses the engine on a loop after `close` has returned.
final class LoopReads: Sendable {
    /// The budget of one read. It is counted in work and not in time, so it does not depend on the machine's load.
    static let operationsMax = 300
    static let bytesMax = 64 << 10

    private let stores: KeyspaceRegistry
    private let pool: WorkerPool<ReadWork>
    private let kept = KeptReaders()
    private let running = Atomic(0)
    private let isClosed = Atomic(false)

    init(stores: KeyspaceRegistry, pool: WorkerPool<ReadWork>) {
        (self.stores, self.pool) = (stores, pool)
    }

    /// - Returns: false if the attempt was given up, and its results and errors must be discarded.
    static func attempt(_ body: () -> Void) -> Bool {
        MemoryOnlyReads.attempt(operations: operationsMax, bytes: bytesMax, body)
    }

    /// Hands reads that may be served now to their loops, in one task for each loop, and the others to the pool.
    func post(_ waiters: consuming [ReadWaiter], of group: GroupID) {
        var rest = waiters
        while !rest.isEmpty {
            let loop = rest[0].loop
            var batch: [ReadWaiter] = []
            if rest.allSatisfy({ $0.loop === loop }) {
                swap(&batch, &rest)
            } else {
                batch = rest.filter { $0.loop === loop }
                rest.removeAll { $0.loop === loop }
            }
            if let loop {
                loop.execute { [batch] in self.serve(batch, of: group) }
            } else {
                postToPool(batch, of: group)
            }
        }
    }

    /// - Parameter atOnce: serves the read before it returns, if this thread is the read's loop.
    func post(_ waiter: ReadWaiter, of group: GroupID, atOnce: Bool) {
        if atOnce, waiter.loop?.inEventLoop == true { return serve([waiter], of: group) }
        post([waiter], of: group)
    }

    /// Waits for the tasks that are running, which never block. Later ones fail their reads.
    func close() {
        isClosed.store(true, ordering: .sequentiallyConsistent)
        while running.load(ordering: .sequentiallyConsistent) > 0 { usleep(100) }
        kept.dropAll()
    }

    private func postToPool(_ waiters: [ReadWaiter], of group: GroupID) {
        if pool.post(ReadWork(group: group, waiters: waiters)) { return }
        for waiter in waiters { waiter.run(.failure(.overloaded)) }
    }

    private func serve(_ waiters: [ReadWaiter], of group: GroupID) {
        running.wrappingAdd(1, ordering: .sequentiallyConsistent)
        defer { running.wrappingSubtract(1, ordering: .sequentiallyConsistent) }
        if isClosed.load(ordering: .sequentiallyConsistent) {
            for waiter in waiters { waiter.run(.failure(.stopping)) }
            return
        }
        guard let store = stores[group], let loop = waiters[0].loop,
            let reader = briefReader(of: store, on: loop)
        else { return postToPool(waiters, of: group) }
        for waiter in waiters { waiter.serve(with: reader, of: group, in: stores) }
    }

    private func briefReader(of store: RecordStore, on loop: any EventLoop) -> RecordReader? {
        if let reader = kept.reader(of: store) { return reader }
        var made: RecordReader?
        // A read thread meets any real failure again, and reports it.
        guard Self.attempt({ made = try? store.makeQuickReader() }), var reader = made else {
            return nil
        }
        reader.isBrief = true
        kept.keep(reader, on: loop)
        return reader
    }
}
