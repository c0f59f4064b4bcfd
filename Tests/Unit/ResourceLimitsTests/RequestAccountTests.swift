import NIOCore
import ResourceLimits
import Synchronization
import Testing

@Suite struct RequestAccountTests {
    private static let mib = 1 << 20
    /// Its clock stands still, so no client stalls.
    private let budget = MemoryBudget(limitBytes: 1_024 * mib) { .uptimeNanoseconds(0) }

    private func request() -> MemoryCharge { MemoryCharge(to: RequestAccount(in: budget)) }

    private var reserved: Int { budget.statistics.bytes[.processing] ?? 0 }

    @Test func theLargestRequestCanFinishWhileTheOthersAreRefused() {
        let all: [MemoryCharge] = (0..<120).map { _ in request() }
        var growing: [MemoryCharge] = all
        while !growing.isEmpty { growing = growing.filter { $0.add(8 * Self.mib) == nil } }
        let refusals = all.map { $0.add(8 * Self.mib) }
        #expect(refusals.count { $0 == .limit } == 1)
        #expect(refusals.count { $0 == .overload } == 119)
        #expect(all.map(\.account.bytes).max() == budget.requestBytesMax)
        #expect(reserved == all.map(\.account.bytes).reduce(0, +))
    }

    @Test func largeRequestsLeaveRoomForSmallOnesAndEvictNoActiveClient() {
        let isEvicted = Atomic(false)
        let response = MemoryReservation(.sending, in: budget) {
            isEvicted.store(true, ordering: .relaxed)
        }
        #expect(response.resize(to: 700 * Self.mib))
        let (largest, large, small) = (request(), request(), request())
        #expect(largest.add(100 * Self.mib) == nil)
        #expect(large.add(96 * Self.mib) == nil)
        #expect(large.add(Self.mib) == .overload)
        #expect(small.add(4 * Self.mib) == nil)
        #expect(largest.add(124 * Self.mib) == nil)
        #expect(largest.add(Self.mib) == .overload)
        let wasEvicted: Bool = isEvicted.load(ordering: .relaxed)
        #expect(!wasEvicted)
        withExtendedLifetime((response, large)) {}
    }

    @Test func chargesOfOneRequestShareItsLimitAndAreReleased() {
        let kept: MemoryCharge = request()
        do {
            let part = MemoryCharge(to: kept.account)
            #expect(part.add(300 * Self.mib) == nil)
            #expect(kept.add(300 * Self.mib) == .limit)
            #expect(kept.account.takeRefusal() == .limit)
            #expect(part.resize(to: 100 * Self.mib) == nil)
            part.move(to: kept)
            #expect(part.add(50 * Self.mib) == nil)
        }
        #expect(reserved == 100 * Self.mib)
        kept.end()
        #expect(reserved == 0 && kept.account.bytes == 0 && !kept.isOpen)
    }

    @Test func concurrentPartsOfARequestStayWithinItsShare() async {
        let (largest, other) = (request(), request())
        #expect(largest.add(512 * Self.mib) == nil)
        await withTaskGroup { group in
            for _ in 0..<8 {
                group.addTask { for _ in 0..<20_000 { _ = other.add(8 * Self.mib) } }
            }
        }
        #expect(other.account.bytes == 384 * Self.mib)
        withExtendedLifetime(largest) {}
    }

    @Test func aSmallBudgetStillServesOneLargestResource() {
        let budget = MemoryBudget(limitBytes: 64 * Self.mib)
        let (first, second) = (RequestAccount(in: budget), RequestAccount(in: budget))
        let charge = MemoryCharge(to: first)
        #expect(charge.add(192 * Self.mib) == nil)
        #expect(MemoryCharge(to: second).add(25 * Self.mib) == .overload)
        #expect(charge.add(Self.mib) == .limit)
    }
}
