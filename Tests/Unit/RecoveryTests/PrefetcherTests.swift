import BackupRepository
import Synchronization
import Testing

@Suite struct PrefetcherTests {
    private struct Failure: Error {}

    private final class Jobs: Sendable {
        let ended = Atomic(0)

        /// Job 0 succeeds, job 1 fails, and the others run until they are cancelled.
        func prefetcher(_ jobs: [Int]) -> Prefetcher<Int, Int> {
            Prefetcher(jobs) { job in
                defer { self.ended.add(1, ordering: .relaxed) }
                if job == 1 { throw Failure() }
                if job > 1 { try await Task.sleep(for: .seconds(3_600)) }
                return job
            }
        }

        var count: Int { ended.load(ordering: .relaxed) }
    }

    @Test func aFailureEndsTheOtherJobs() async {
        let jobs = Jobs()
        var results = jobs.prefetcher([1, 2, 3])
        await #expect(throws: Failure.self) { try await results.next() }
        #expect(jobs.count == 3)
    }

    @Test func aScopeEndsTheJobsOfAConsumerThatStopsEarly() async {
        let jobs = Jobs()
        await #expect(throws: Failure.self) {
            try await TaskScope.run {
                var results = jobs.prefetcher([0, 2, 3])
                if try await results.next() == 0 { throw Failure() }
            }
        }
        #expect(jobs.count == 3)
    }

    @Test func cancellationReachesTheJobs() async throws {
        let jobs = Jobs()
        let consumer = Task {
            var results = jobs.prefetcher([0, 2, 3])
            while try await results.next() != nil {}
        }
        while jobs.count == 0 { await Task.yield() }
        consumer.cancel()
        await #expect(throws: CancellationError.self) { try await consumer.value }
        #expect(jobs.count == 3)
    }
}
