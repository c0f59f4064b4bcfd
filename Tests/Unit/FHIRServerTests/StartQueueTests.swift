import Testing

@testable import FHIRServer

@Suite struct StartQueueTests {
    private typealias Queue = StartQueue<String>

    /// A request is its caller's name. A refused one is noted with a minus sign.
    private struct World {
        var queue: Queue
        var now: UInt64 = 0
        var tickets: [Queue.Ticket] = []

        init(bytesMax: Int = 1 << 20) { queue = Queue(bytesMax: bytesMax) }

        @discardableResult mutating func send(_ count: Int, from caller: String) -> [String] {
            (0..<count).compactMap { _ in
                let step: Queue.Step? =
                    queue.startIfQuiet().map { .start(caller, $0) }
                    ?? queue.arrived(caller, bytes: 1, from: caller, now: now)
                return step.map { note($0) }
            }
        }

        mutating func turn() -> [String] { queue.turn(now: now).map { note($0) } }

        mutating func finishAll(wasRefused: Bool = false) {
            while let ticket = tickets.popLast() { queue.finished(ticket, wasRefused: wasRefused) }
        }

        private mutating func note(_ step: Queue.Step) -> String {
            switch step {
            case .start(let request, let ticket):
                tickets.append(ticket)
                return request
            case .refuse(let request): return "-" + request
            }
        }
    }

    @Test func aFloodWaitsAndIsServedWithoutARefusal() {
        var world = World()
        var served = world.send(12_800, from: "a")
        #expect(served.count == Queue.quietMax + Queue.countedMax)
        let whileFull = world.turn()
        #expect(whileFull.isEmpty)
        for _ in 0..<200 {
            world.finishAll()
            served += world.turn()
        }
        #expect(served == Array(repeating: "a", count: 12_800))
        #expect(world.queue.isEmpty && world.queue.bytes == 0)
    }

    @Test func anotherCallerStartsAtOnceAndShortensTheTurns() {
        var world = World()
        world.send(12_800, from: "a")
        let started = world.send(1, from: "b")
        #expect(started == ["b"])
        world.finishAll()
        let turn = world.turn()
        #expect(turn.count == Queue.lightMax)
        world.now = Queue.period
        let next = world.turn()
        world.now = 2 * Queue.period
        let alone = world.turn()
        #expect(next.count == Queue.lightMax && alone.count == Queue.quietMax)
    }

    @Test func callersWithQueuesAlternate() {
        var world = World()
        world.send(5_000, from: "a")
        world.send(Queue.lightMax + 3, from: "b")
        world.finishAll()
        let turn = world.turn().prefix(8).joined()
        #expect(turn == "abababaa")
    }

    /// They may wait for the bucket, a client or another member.
    @Test func requestsThatNeverEndCountForOnePeriod() {
        var world = World()
        world.send(1_000, from: "a")
        world.now = Queue.period
        let turn = world.turn()
        #expect(turn.count == Queue.quietMax)
    }

    @Test func aRefusedRequestKeepsItsPlaceForItsPeriod() {
        var world = World()
        world.send(1_000, from: "a")
        world.finishAll(wasRefused: true)
        let before = world.turn()
        world.now = Queue.period
        let after = world.turn()
        #expect(before.isEmpty && after.count == Queue.quietMax)
    }

    @Test func aRequestThatHasWaitedTooLongIsRefused() {
        var world = World()
        world.send(Queue.quietMax + Queue.countedMax + 2, from: "a")
        world.now = Queue.patience - 1
        world.send(1, from: "a")
        world.now = Queue.patience
        let turn = world.turn()
        #expect(turn == ["-a", "-a", "a"])
    }

    @Test func oneCallerCannotFillTheQueue() {
        var world = World(bytesMax: 100)
        world.send(Queue.quietMax + Queue.countedMax, from: "a")
        let (own, others) = (world.send(100, from: "a"), world.send(Queue.lightMax + 10, from: "b"))
        #expect(own == Array(repeating: "-a", count: 20))
        #expect(others == Array(repeating: "b", count: Queue.lightMax))
        #expect(world.queue.bytes == 90)
    }
}
