import Primitives
import RecordStore
import RocksDBEngine
import Synchronization

struct PrefetchWork: JobBatch {
    var count: Int
    var run: @Sendable (Int) -> Void
}

extension WorkerPool where Batch == PrefetchWork {
    /// Runs `apply`. When it first waits for the disk, the pool starts to read what the entries will need. Apply
    /// never waits for the pool, and the reads that have not begun when it returns are skipped.
    func prefetching(_ entries: [LogEntry], of store: RecordStore, during apply: () -> Void) {
        let isOver = Atomic(false)
        var hasBegun = false
        DiskWaits.observe(
            { [self] _ in
                guard !hasBegun else { return }
                hasBegun = true
                let planning = PrefetchWork(count: 1) { [self] _ in
                    guard !isOver.load(ordering: .relaxed), let reads = Prefetch(entries, of: store)
                    else { return }
                    // Apply is making the first read itself.
                    _ = post(
                        PrefetchWork(count: reads.count - 1) {
                            if !isOver.load(ordering: .relaxed) { reads.run($0 + 1) }
                        })
                }
                _ = post(planning)
            }, during: apply)
        isOver.store(true, ordering: .relaxed)
    }
}
