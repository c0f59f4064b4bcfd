import Testing

/// The fuzz targets on pseudo-random inputs. `Cluster/run fuzz` searches further, guided by coverage.
@Suite struct FuzzPropertyTests {
    @Test(arguments: FuzzTarget.allCases)
    func propertiesHoldForSeededInputs(target: FuzzTarget) {
        for seed in UInt64(1)...(target == .traceparent ? 2_000 : 40) {
            var generator = SplitMix(state: seed)
            var input = FuzzInput(
                (0..<400).map { _ in UInt8(truncatingIfNeeded: generator.next()) })
            #expect(throws: Never.self, "seed \(seed)") { try target.run(&input) }
        }
    }
}
