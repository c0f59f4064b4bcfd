import NIOCore
import ResourceLimits
import Synchronization
import Testing

@Suite struct MemoryBudgetTests {
    private final class Scene: Sendable {
        let milliseconds = Atomic<Int64>(0)
        let evicted = Mutex<[String]>([])
    }

    private static let unit = MemoryReservation.unitBytes
    private let scene = Scene()
    private let budget: MemoryBudget

    init() {
        budget = MemoryBudget(limitBytes: 10 * Self.unit) { [scene] in
            NIODeadline.uptimeNanoseconds(0)
                + .milliseconds(scene.milliseconds.load(ordering: .relaxed))
        }
    }

    private var evicted: [String] { scene.evicted.withLock { $0 } }

    private func wait(_ milliseconds: Int64) {
        scene.milliseconds.wrappingAdd(milliseconds, ordering: .relaxed)
    }

    private func hold(
        _ name: String, _ units: Int, _ use: MemoryBudget.Use = .receiving
    ) -> MemoryReservation? {
        let reservation = MemoryReservation(use, in: budget) { [scene] in
            scene.evicted.withLock { $0.append(name) }
        }
        return reservation.resize(to: units * Self.unit) ? reservation : nil
    }

    @Test func activeReservationsOfSimilarSizeAreNotEvicted() {
        let held = [hold("a", 5), hold("b", 5)]
        #expect(hold("c", 3) == nil)
        #expect(evicted.isEmpty)
        #expect(budget.statistics.refusals == 1)
        withExtendedLifetime(held) {}
    }

    @Test func theLongestStalledAreEvictedFirstAndOnlyAsNeeded() {
        let held = (0..<5).map { number in
            wait(1)
            return hold("\(number)", 2)
        }
        wait(200)
        #expect(hold("new", 3) != nil)
        #expect(evicted == ["0", "1"])
        withExtendedLifetime(held) {}
    }

    @Test func aMuchLargerReservationIsEvictedAndCannotGrowUntilItIsEmpty() throws {
        let large = try #require(hold("large", 10))
        #expect(hold("small", 1) != nil)
        #expect(evicted == ["large"])
        #expect(large.resize(to: Self.unit))
        #expect(large.isEvicted && !large.resize(to: 2 * Self.unit))
        #expect(large.resize(to: 0))
        #expect(!large.isEvicted && large.resize(to: 10 * Self.unit))
    }

    @Test func aDownloadEvictsOnlyStalledClientsAndLeavesAnEighthFree() throws {
        let reading = try #require(hold("reading", 8, .sending))
        let download = MemoryReservation(.sending, in: budget, canWait: true) {}
        #expect(!download.resize(to: 3 * Self.unit) && !download.resize(to: Self.unit))
        #expect(evicted.isEmpty)
        wait(2000)
        #expect(download.resize(to: 3 * Self.unit) && evicted == ["reading"])
        withExtendedLifetime(reading) {}
    }

    @Test func nothingIsEvictedForAReservationThatCannotFit() {
        let held = hold("stalled", 4)
        wait(200)
        #expect(hold("huge", 11) == nil)
        #expect(evicted.isEmpty)
        withExtendedLifetime(held) {}
    }

    @Test func onlyReadingCountsAsProgressOfAResponse() throws {
        let reader = try #require(hold("reader", 4, .sending))
        let idle = try #require(hold("idle", 4, .sending))
        wait(2000)
        reader.recordProgress()
        #expect(idle.resize(to: 5 * Self.unit))
        #expect(hold("new", 4) != nil)
        #expect(evicted == ["idle"])
        withExtendedLifetime((reader, idle)) {}
    }

    @Test func smallRequestsPassAFullBudgetAndDeinitReleases() {
        do {
            let processing = MemoryReservation(.processing, in: budget)
            processing.forceResize(to: 12 * Self.unit)
            wait(2000)
            #expect(hold("large", 1) == nil)
            #expect(MemoryReservation(.receiving, in: budget).resize(to: Self.unit - 1))
            withExtendedLifetime(processing) {}
        }
        #expect(budget.statistics.bytes.isEmpty)
        #expect(hold("all", 10) != nil)
    }
}
