import Testing

@testable import Simulation

@Suite struct SlotSetTests {
    /// On both sides of the ends of words.
    @Test(arguments: [0, 1, 63, 64, 65, 127, 128, 129, 191, 192, 500])
    func belowALimitAreThoseThatALoopKeeps(limit: Int) {
        var all = SlotSet()
        var kept = SlotSet()
        for slot in [0, 5, 62, 63, 64, 65, 126, 127, 128, 190] {
            all.insert(slot)
            if slot < limit { kept.insert(slot) }
        }
        #expect(all.below(limit) == kept)
    }
}
