import Synchronization
import TestWidth
import Testing

/// Fails if a toolchain ignores the experimental variable that `TestWidth` sets.
@Suite struct TestWidthTests {
    private static let running = Atomic<Int32>(0)

    @Test(arguments: 0...min(test_width(), 256))
    func noMoreTestsRunAtOnceThanTheLimit(_: Int32) async throws {
        let count: Int32 = Self.running.add(1, ordering: .relaxed).newValue
        defer { Self.running.subtract(1, ordering: .relaxed) }
        #expect(count <= test_width())
        try await Task.sleep(for: .milliseconds(50))
    }
}
