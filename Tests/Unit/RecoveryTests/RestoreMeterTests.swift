import Testing

@testable import RecoveryRestore

@Suite struct RestoreMeterTests {
    @Test func theStartUpTimeIsNoPartOfTheRate() {
        let start: ContinuousClock.Instant = .now
        var pace = RestoreMeter.Pace()
        var estimates: [Duration?] = []
        let reports: [(second: Int, versions: UInt64)] = [(0, 0), (60, 10), (61, 100), (64, 300)]
        for (second, versions) in reports {
            let now: ContinuousClock.Instant = start.advanced(by: .seconds(second))
            pace.add(versions, at: now)
            estimates.append(pace.time(for: 800, at: now))
        }
        let expected: [Duration?] = [nil, nil, nil, .seconds(8)]
        #expect(estimates == expected)
    }
}
