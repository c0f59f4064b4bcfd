import Testing
import Threading

/// A lost wake-up leaves a test waiting until its time limit.
@Suite(.timeLimit(.minutes(2))) struct TickerTests {
    @Test(arguments: [UInt64(1), 2, 3, 4, 6, 20])
    func aLoopKeepsItsIntervalAfterItsFirstSleep(ticks: UInt64) {
        for start in UInt64(0)..<8 {
            let first = Ticker.dueTick(after: start, ticks: ticks)
            #expect(first > start && first <= start + ticks && first + 4 > start + ticks)
            #expect(Ticker.dueTick(after: first, ticks: ticks) == first + ticks)
        }
    }

    @Test func loopsThatStartApartMeetOnWholeSeconds() {
        let due: [UInt64] = (4..<8).map { Ticker.dueTick(after: $0, ticks: 4) }
        #expect(due == [8, 8, 8, 8])
        #expect(Ticker.dueTick(after: 7, ticks: 2) == 8)
    }

    @Test func everySleeperWakesAndNoneTwiceInATick() async {
        let start = ContinuousClock.now
        let woken = await withTaskGroup(of: Bool.self) { group in
            for _ in 0..<100 {
                group.addTask {
                    await Ticker.sleep(about: Ticker.period)
                    return await Ticker.sleep(about: Ticker.period)
                }
            }
            return await group.reduce(0) { $0 + ($1 ? 1 : 0) }
        }
        #expect(woken == 100)
        #expect(ContinuousClock.now - start >= Ticker.period)
    }

    @Test func anIntervalBetweenTicksIsSleptInFull() async {
        let start = ContinuousClock.now
        #expect(await Ticker.sleep(about: .milliseconds(30)))
        #expect(ContinuousClock.now - start >= .milliseconds(30))
    }

    @Test func aTimeoutIsNeverEarlyAndEndsWithItsTask() async {
        let start = ContinuousClock.now
        await Ticker.sleep(atLeast: Ticker.period)
        #expect(ContinuousClock.now - start >= Ticker.period)
        let sleeper = Task { await Ticker.sleep(atLeast: .seconds(1_024)) }
        sleeper.cancel()
        await sleeper.value
    }

    @Test(arguments: [0, 20])
    func cancellationEndsASleep(afterMilliseconds delay: Int) async throws {
        let sleeper = Task { await Ticker.sleep(about: .seconds(1_024)) }
        if delay > 0 { try await Task.sleep(for: .milliseconds(delay)) }
        sleeper.cancel()
        #expect(await sleeper.value == false)
    }
}
