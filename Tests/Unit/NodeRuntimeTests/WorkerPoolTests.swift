import Dispatch
import Synchronization
import Testing
import Threading

@testable import NodeRuntime

@Suite struct WorkerPoolTests {
    @Test func oneBatchFillsEveryThreadWhenItsJobsWaitForTheDisk() async {
        let pool = WorkerPool<PrefetchWork>("test", capacity: 1, threads: 8, running: 1)
        let (threads, disk) = (ThreadGroup(), DispatchSemaphore(value: 0))
        let (begun, continuation) = AsyncStream.makeStream(of: Int.self)
        pool.start(in: threads) { $0.run($1) }
        let batch = PrefetchWork(count: 9) { index in
            pool.diskWaitChanged(begins: true)
            continuation.yield(index)
            _ = disk.wait(timeout: .now() + 60)
            pool.diskWaitChanged(begins: false)
        }
        #expect(pool.post(batch))
        for await index in begun.prefix(8) { #expect(index < 8) }
        #expect(pool.usage.busy == 8)
        #expect(!pool.post(batch))
        for _ in 0..<9 { disk.signal() }
        pool.close()
        await threads.join()
        #expect(pool.usage.saturatedNanoseconds > 0)
    }

    @Test(arguments: [false, true]) func everyJobRunsOnce(waitsForDisk: Bool) async {
        let pool = WorkerPool<PrefetchWork>("test", capacity: .max, threads: 64, running: 2)
        let threads = ThreadGroup()
        let runs = Mutex([Int](repeating: 0, count: 10_000))
        pool.start(in: threads) { $0.run($1) }
        DispatchQueue.concurrentPerform(iterations: 1_000) { batch in
            _ = pool.post(
                PrefetchWork(count: 10) { index in
                    if waitsForDisk { pool.diskWaitChanged(begins: true) }
                    runs.withLock { $0[10 * batch + index] += 1 }
                    if waitsForDisk { pool.diskWaitChanged(begins: false) }
                })
        }
        pool.close()
        await threads.join()
        let counts = runs.withLock { Set($0) }
        #expect(counts == [1])
        // Two that run, and the spare.
        if !waitsForDisk { #expect(pool.usage.started <= 3) }
    }
}
