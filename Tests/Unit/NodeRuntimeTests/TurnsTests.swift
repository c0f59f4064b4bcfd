import Glibc
import NIOCore
import NIOPosix
import Primitives
import Synchronization
import Testing
import Threading

@testable import NodeRuntime

@Suite struct TurnsTests {
    /// Nothing is ever due here: whatever is forgotten stays where it is until somebody posts again. So all wait
    /// for each other after every few events.
    @Test func nothingIsLeftLyingHoweverManyPost() {
        let seed = UInt64.random(in: .min ... .max)
        print("TurnsTests.nothingIsLeftLyingHoweverManyPost seed \(seed)")
        let (posters, rounds, eventsInRound) = (4, 1_000, 3)
        let bench = Bench()
        let chance = Mutex(SeededGenerator(seed: seed))
        let thread = bench.start { _ in
            let drawn = chance.withLock { $0.next() }
            bench.notes.isBusy.store(drawn % 4 == 0, ordering: .relaxed)
            Self.dawdle((drawn >> 32) % 2_000)
        }
        let threads = (1...posters).map { poster in
            DedicatedThread(name: "poster") {
                var generator = SeededGenerator(seed: seed ^ UInt64(poster))
                for round in 0..<rounds {
                    Self.dawdle(generator.next() % 2_000)
                    for number in 0..<eventsInRound {
                        let event = poster << 32 | (round * eventsInRound + number)
                        if generator.next() % 4 == 0 {
                            bench.mailbox.postRegardless(event)
                        } else {
                            bench.mailbox.postSilently(event)
                            bench.turns.take()
                        }
                    }
                    guard bench.notes.waits(for: (round + 1) * posters * eventsInRound) else {
                        return
                    }
                }
            }
        }
        for thread in threads { thread.join() }
        // Before the end, which wakes the thread.
        let toldCount = bench.notes.toldCount.load(ordering: .acquiring)
        bench.mailbox.close()
        thread.join()

        #expect(toldCount == posters * rounds * eventsInRound, "seed \(seed)")
        let told = bench.notes.turns.withLock { $0.flatMap(\.events) }
        for poster in 1...posters {
            let numbers = told.filter { $0 >> 32 == poster }.map { $0 & 0xFFFF_FFFF }
            #expect(numbers == Array(0..<rounds * eventsInRound), "seed \(seed)")
        }
        let overlaps = bench.notes.overlaps.load(ordering: .relaxed)
        #expect(overlaps == 0, "seed \(seed)")
    }

    private static func dawdle(_ nanoseconds: UInt64) {
        let end = monotonicNanoseconds() + nanoseconds
        while monotonicNanoseconds() < end {}
    }

    /// An event loop has others to serve, and the thread that syncs the log may be needed for that.
    @Test(arguments: [true, false])
    func nobodyWaitsForATurnWhoseHolderTakesAlongWhatComes(holderIsTheThread: Bool) {
        let bench = Bench()
        let hasBegun = Atomic(false)
        let mayEnd = Atomic(false)
        let deadline = monotonicNanoseconds() + 20_000_000_000
        let thread = bench.start { events in
            guard events.contains(0) else { return }
            hasBegun.store(true, ordering: .releasing)
            while !mayEnd.load(ordering: .acquiring), monotonicNanoseconds() < deadline {
                sched_yield()
            }
        }
        let holder = DedicatedThread(name: "holder") {
            if holderIsTheThread {
                bench.mailbox.postRegardless(0)
            } else {
                bench.mailbox.postSilently(0)
                bench.turns.take()
            }
        }
        while !hasBegun.load(ordering: .acquiring), monotonicNanoseconds() < deadline {
            sched_yield()
        }
        bench.mailbox.postSilently(1)
        bench.turns.take()
        let toldMeanwhile = bench.notes.toldCount.load(ordering: .acquiring)
        mayEnd.store(true, ordering: .releasing)
        let areBothTold = bench.notes.waits(for: 2)
        holder.join()
        bench.mailbox.close()
        thread.join()
        #expect(toldMeanwhile == 0)
        #expect(areBothTold)
    }

    /// Who is told of a failure within a turn may ask again at once.
    @Test func whatComesWithinATurnIsTakenInTheNextOne() {
        let bench = Bench()
        let thread = bench.start { events in
            guard events == [0] else { return }
            bench.mailbox.postSilently(1)
            bench.turns.take()
        }
        bench.mailbox.postSilently(0)
        bench.turns.take()
        let areBothTold = bench.notes.waits(for: 2)
        bench.mailbox.close()
        thread.join()
        let told = bench.notes.turns.withLock { $0.map(\.events) }
        let overlaps = bench.notes.overlaps.load(ordering: .relaxed)
        #expect(areBothTold)
        #expect(told == [[0], [1]])
        #expect(overlaps == 0)
    }

    @Test func anEventLoopTakesOneTurnForAllThatItsRoundBringsUnlessTheNodeIsBusy() async throws {
        let bench = Bench()
        let thread = bench.start()
        bench.mailbox.postRegardless(0)
        var expected = [Notes.Turn(events: [0], isOnEventLoop: false)]
        #expect(bench.notes.waits(for: 1))
        // The thread sleeps by then.
        try await Task.sleep(for: .milliseconds(50))
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        expected.append(Notes.Turn(events: Array(1...10), isOnEventLoop: true))
        try await loop.submit {
            for event in 1...10 { precondition(bench.turns.post(event)) }
        }.get()
        #expect(bench.notes.waits(for: 11))
        // Behind the turn's very end.
        try await loop.submit {}.get()

        // Which is known once another turn has ended.
        bench.notes.isBusy.store(true, ordering: .relaxed)
        for (event, isOnEventLoop) in [(11, true), (12, false)] {
            expected.append(Notes.Turn(events: [event], isOnEventLoop: isOnEventLoop))
            try await loop.submit { precondition(bench.turns.post(event)) }.get()
            #expect(bench.notes.waits(for: event + 1))
        }
        bench.mailbox.close()
        thread.join()
        let turns = bench.notes.turns.withLock { $0 }
        #expect(turns == expected)
    }

    /// One that has posted may be long in coming round to its turn.
    @Test func whoIsNoEventLoopWaitsForNone() async throws {
        let bench = Bench()
        let thread = bench.start()
        bench.mailbox.postRegardless(0)
        #expect(bench.notes.waits(for: 1))
        // The thread sleeps by then.
        try await Task.sleep(for: .milliseconds(50))
        bench.mailbox.postSilently(1)
        #expect(bench.turns.post(2))
        #expect(bench.notes.waits(for: 3))
        bench.mailbox.close()
        thread.join()
    }

    /// `run` would sleep for ever: whatever it is not told of is never done.
    @Test func theThreadWakesForATimeThatATurnElsewhereHasBroughtForward() {
        let seed = UInt64.random(in: .min ... .max)
        print("TurnsTests.theThreadWakesForATimeThatATurnElsewhereHasBroughtForward seed \(seed)")
        var generator = SeededGenerator(seed: seed)
        let bench = Bench()
        let thread = bench.start()
        for round in 1...2_000 {
            let due = monotonicNanoseconds() + generator.next() % 100_000
            bench.notes.nextTick.store(due, ordering: .relaxed)
            bench.mailbox.postSilently(round)
            bench.turns.take()
            guard bench.notes.waits(forTicks: round) else {
                Issue.record("seed \(seed): tick \(round) has not come")
                break
            }
        }
        bench.mailbox.close()
        thread.join()
    }

    @Test func theThreadSleepsOnWhereATurnElsewhereHasDoneWhatWasDue() {
        let bench = Bench()
        let due = monotonicNanoseconds() + 200_000_000
        bench.notes.nextTick.store(due, ordering: .relaxed)
        let thread = bench.start()
        bench.mailbox.postRegardless(0)
        #expect(bench.notes.waits(for: 1))
        // The thread sleeps by then.
        usleep(50_000)
        bench.notes.nextTick.store(.max, ordering: .relaxed)
        bench.mailbox.postSilently(1)
        bench.turns.take()
        #expect(bench.notes.waits(for: 2))
        let before = bench.notes.idleTurns.load(ordering: .relaxed)
        while monotonicNanoseconds() < due + 50_000_000 { usleep(1_000) }
        let after = bench.notes.idleTurns.load(ordering: .relaxed)
        bench.mailbox.close()
        thread.join()
        #expect(after == before)
    }

    @Test func whatIsPostedBeforeTheStartIsTakenAndNothingAfterTheEnd() {
        let bench = Bench()
        bench.mailbox.postSilently(1)
        bench.turns.take()
        #expect(bench.mailbox.count == 1)
        #expect(bench.turns.post(2))
        bench.mailbox.close()
        #expect(!bench.turns.post(3))
        bench.start().join()
        bench.turns.take()
        let told = bench.notes.turns.withLock { $0.flatMap(\.events) }
        let toldAtTheEnd = bench.notes.toldAtTheEnd.load(ordering: .relaxed)
        #expect(told == [1, 2])
        #expect(toldAtTheEnd == 2)
    }
}

private struct Bench: Sendable {
    let mailbox = Mailbox<Int>(capacity: 1_000_000)
    let turns: Turns<Int>
    let notes = Notes()

    init() { turns = Turns(mailbox: mailbox) }

    /// - Parameter during: is called in each turn, with its events.
    func start(during: @escaping @Sendable ([Int]) -> Void = { _ in }) -> DedicatedThread {
        DedicatedThread(name: "turns") { [turns, notes] in
            turns.run(Scribe(notes: notes, during: during))
        }
    }
}

/// What a `Scribe` was told, for others to read.
private final class Notes: Sendable {
    struct Turn: Equatable, Sendable {
        var events: [Int]
        var isOnEventLoop: Bool
    }

    /// Those for which something had come.
    let turns = Mutex<[Turn]>([])
    let toldCount = Atomic(0)
    /// -1: it has not come.
    let toldAtTheEnd = Atomic(-1)
    let isInTurn = Atomic(false)
    /// Turns that began within another.
    let overlaps = Atomic(0)
    /// What the scribe says of itself.
    let isBusy = Atomic(false)
    /// The same; each comes once.
    let nextTick = Atomic<UInt64>(.max)
    let tickCount = Atomic(0)
    /// Turns for which nothing had come, and that were not due.
    let idleTurns = Atomic(0)

    /// False: so many have not been told within half a minute.
    func waits(for count: Int) -> Bool {
        Self.waits { toldCount.load(ordering: .acquiring) >= count }
    }

    func waits(forTicks count: Int) -> Bool {
        Self.waits { tickCount.load(ordering: .acquiring) >= count }
    }

    private static func waits(until isSo: () -> Bool) -> Bool {
        let deadline = monotonicNanoseconds() + 30_000_000_000
        while !isSo() {
            if monotonicNanoseconds() > deadline { return false }
            sched_yield()
        }
        return true
    }
}

private final class Scribe: TurnTaking {
    private let notes: Notes
    private let during: ([Int]) -> Void

    init(notes: Notes, during: @escaping ([Int]) -> Void) {
        self.notes = notes
        self.during = during
    }

    var nextTick: UInt64 { notes.nextTick.load(ordering: .relaxed) }
    var isBusy: Bool { notes.isBusy.load(ordering: .relaxed) }

    func take(_ events: [Int]) {
        if notes.isInTurn.exchange(true, ordering: .relaxed) {
            notes.overlaps.wrappingAdd(1, ordering: .relaxed)
        }
        during(events)
        if monotonicNanoseconds() >= nextTick {
            notes.nextTick.store(.max, ordering: .relaxed)
            notes.tickCount.wrappingAdd(1, ordering: .releasing)
        } else if events.isEmpty {
            notes.idleTurns.wrappingAdd(1, ordering: .relaxed)
        }
        if !events.isEmpty {
            let isOnEventLoop = MultiThreadedEventLoopGroup.currentEventLoop != nil
            notes.turns.withLock {
                $0.append(Notes.Turn(events: events, isOnEventLoop: isOnEventLoop))
            }
        }
        notes.isInTurn.store(false, ordering: .relaxed)
        notes.toldCount.wrappingAdd(events.count, ordering: .releasing)
    }

    func stop() {
        notes.toldAtTheEnd.store(notes.toldCount.load(ordering: .relaxed), ordering: .relaxed)
    }
}
