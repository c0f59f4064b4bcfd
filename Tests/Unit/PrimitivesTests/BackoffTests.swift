import Primitives
import Testing

@Suite struct BackoffTests {
    @Test func pausesDoubleUpToTheLongest() {
        let backoff = Backoff(from: .milliseconds(50), to: .milliseconds(300))
        let pauses = [-1, 0, 1, 2, 3, 4, 64, .max].map(backoff.pause(afterFailures:))
        #expect(pauses == [0, 0, 50, 100, 200, 300, 300, 300].map { .milliseconds($0) })
    }
}
