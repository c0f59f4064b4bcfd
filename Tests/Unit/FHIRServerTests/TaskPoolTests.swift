import NIOCore
import NIOPosix
import Synchronization
import Testing

@testable import FHIRServer

@Suite(.timeLimit(.minutes(1))) struct TaskPoolTests {
    private final class Counter: Sendable {
        let value = Atomic<Int>(0)

        var count: Int { value.load(ordering: .acquiring) }

        func add() { value.wrappingAdd(1, ordering: .releasing) }
    }

    private final class Payload: Sendable {
        let released: Counter

        init(_ released: Counter) { self.released = released }

        deinit { released.add() }
    }

    private static func wait(until isDone: () -> Bool) async throws {
        while !isDone() { try await Task.sleep(for: .milliseconds(1)) }
    }

    @Test func oneTaskRunsSuccessiveJobsAndKeepsNoneOfThem() async throws {
        let loop: any EventLoop = MultiThreadedEventLoopGroup.singleton.next()
        let (pool, onLoop, released) = (TaskPool(on: loop), Counter(), Counter())
        for number in 1...5 {
            pool.run { [payload = Payload(released)] in
                withExtendedLifetime(payload) { if loop.inEventLoop { onLoop.add() } }
            }
            try await Self.wait { released.count == number && pool.idleTasks > 0 }
            #expect(pool.idleTasks == 1)
        }
        #expect(onLoop.count == 5)
    }

    @Test func noJobWaitsForAnother() async throws {
        let pool = TaskPool(on: MultiThreadedEventLoopGroup.singleton.next())
        let (started, ended) = (Counter(), Counter())
        let jobs: Int = TaskPool.idleTasksMax + 8
        for _ in 0..<jobs {
            pool.run {
                started.add()
                while started.count < jobs { await Task.yield() }
                ended.add()
            }
        }
        try await Self.wait { ended.count == jobs && pool.idleTasks >= TaskPool.idleTasksMax }
        #expect(pool.idleTasks == TaskPool.idleTasksMax)
    }
}
