import Foundation
import Testing
import Threading

@testable import NodeRuntime

@Suite struct PatientStepTests {
    @Test func aThreadRestsForTwiceAsLongAsItWaitedForTheDisk() {
        #expect(PatientStep.rest(after: 8_000_000, worked: 8_000_000, queued: 0) == 0)
        #expect(PatientStep.rest(after: 20_000_000, worked: 8_000_000, queued: 0) == 24_000_000)
        // A disk that stood still.
        #expect(PatientStep.rest(after: 5_000_000_000, worked: 8_000_000, queued: 0) == 100_000_000)
        // Two clocks, read one after the other.
        #expect(PatientStep.rest(after: 8_000_000, worked: 8_000_001, queued: 0) == 0)
    }

    @Test func itRestsFarLongerWhereOthersWantedItsProcessor() {
        #expect(
            PatientStep.rest(after: 9_000_000, worked: 8_000_000, queued: 1_000_000) == 16_000_000)
        #expect(
            PatientStep.rest(after: 12_000_000, worked: 8_000_000, queued: 1_000_000) == 22_000_000)
        #expect(
            PatientStep.rest(after: 16_000_000, worked: 8_000_000, queued: 8_000_000) == 100_000_000
        )
    }

    @Test func theKernelsNumbersAreReadByTheirPosition() throws {
        try withTemporaryDirectory { path in
            let file = path + "/schedstat"
            #expect(kernelNumber(in: file, at: 1) == nil)
            try Data("4100 121107 3\n".utf8).write(to: URL(fileURLWithPath: file))
            #expect((0...3).map { kernelNumber(in: file, at: $0) } == [4100, 121107, 3, nil])
        }
    }

    @Test(.enabled(if: FileManager.default.fileExists(atPath: "/proc/self/schedstat")))
    func theKernelSaysHowLongAThreadHasWaitedForAProcessor() {
        #expect(queuedNanoseconds() != nil)
    }

    @Test func sleepIsWaiting() {
        let step = PatientStep()
        usleep(20_000)
        let before = monotonicNanoseconds()
        step.rest()
        #expect(monotonicNanoseconds() - before > 30_000_000)
    }
}
