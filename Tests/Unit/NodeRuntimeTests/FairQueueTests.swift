import Testing

@testable import NodeRuntime

@Suite struct FairQueueTests {
    private static let second: UInt64 = 1_000_000_000

    private struct World {
        var queue = FairQueue<String>(capacity: 100)
        var now: UInt64 = 0

        /// The job's first letter is its caller.
        @discardableResult mutating func add(
            _ job: String, work: UInt64 = 0, deadline: UInt64 = .max
        )
            -> Bool
        {
            queue.add(job, of: String(job.prefix(1)), work: work, now: now, deadline: deadline)
        }

        mutating func start() -> String { queue.take(now: now)?.job ?? "" }

        /// Runs jobs on one thread.
        mutating func run(_ count: Int, taking time: (String) -> UInt64 = { _ in 10 }) -> [String] {
            (0..<count).map { _ in
                let job: String = start()
                now += time(job)
                queue.finished(String(job.prefix(1)), after: time(job))
                return job
            }
        }
    }

    @Test func aCallersRequestWithLessWorkGoesFirst() {
        var world = World()
        for (job, work): (String, UInt64) in [("a1", 900), ("a2", 0), ("a3", 50), ("a4", 0)] {
            world.add(job, work: work)
        }
        let order = world.run(4)
        #expect(order == ["a2", "a4", "a3", "a1"])
    }

    @Test func aLongRequestIsPassedOnlyForAWhile() {
        var world = World()
        world.add("a-long", work: 1_000 * Self.second)
        var order: [String] = []
        for number in 0..<4 {
            world.add("a\(number)")
            order += world.run(1) { _ in Self.second }
        }
        #expect(order == ["a0", "a1", "a-long", "a2"])
    }

    @Test func anotherCallerGetsTheNextThread() {
        var world = World()
        for number in 0..<64 { world.add("a\(number)") }
        let first = world.start()
        world.add("b")
        let order = [first, world.start(), world.start()]
        #expect(order == ["a0", "b", "a1"])
    }

    @Test func callersShareTimeAndNotJobs() {
        var world = World()
        for _ in 0..<30 { (_, _) = (world.add("a"), world.add("b")) }
        let order = world.run(22) { $0 == "a" ? 100 : 10 }
        #expect(order.count { $0 == "a" } == 2)
    }

    @Test func everNewCallersDoNotStarveAnOldOne() {
        var world = World()
        for caller in ["a", "a", "b"] { world.add(caller) }
        var order = world.run(1) { _ in 100 }
        for caller in "cdef" {
            world.add(String(caller))
            order += world.run(1) { _ in 100 }
        }
        #expect(order == ["a", "b", "c", "d", "a"])
    }

    @Test func aJobPastItsDeadlineIsTakenFirst() {
        var world = World()
        world.add("a1")
        world.add("a2", work: 500, deadline: 5)
        world.now = 5
        let order = world.run(2)
        #expect(order == ["a2", "a1"])
    }

    @Test func oneCallerCannotFillTheQueue() {
        var world = World()
        let taken = ["a", "b"].map { caller in (0..<200).count { _ in world.add(caller) } }
        #expect(taken == [80, 16])
    }
}
