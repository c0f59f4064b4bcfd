import FHIRDatabase
import Testing

@Suite struct BusyPaceTests {
    private static func slowed() -> BusyPace {
        var pace = BusyPace()
        for _ in 0..<8 {
            #expect(pace.delay == .zero)
            pace.waited(.milliseconds(250))
        }
        return pace
    }

    @Test func aBaseThatKeepsChangingSlowsTheLoop() {
        var pace: BusyPace = Self.slowed()
        #expect(pace.delay > .zero)
        pace.waited(.milliseconds(100))
        #expect(pace.delay > .zero)
    }

    @Test func workOrAQuietBaseEndsTheDelay() {
        var (working, quiet): (BusyPace, BusyPace) = (Self.slowed(), Self.slowed())
        working.reset()
        quiet.waited(.seconds(1))
        #expect(working.delay == .zero && quiet.delay == .zero)
    }
}
