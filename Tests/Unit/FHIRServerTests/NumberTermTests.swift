import FHIRPath
import Primitives
import Testing

@testable import FHIRSearch

@Suite struct NumberTermTests {
    /// Stored terms hold the bits that parsing the number's text gives.
    @Test func approximationIsTheNearestDouble() throws {
        var generator = SeededGenerator(seed: 1)
        let edges: [UInt64] = [0, 1, 1 << 53 - 1, 1 << 53, 1 << 53 + 1]
        let random = (0..<300).map { _ in generator.next() >> (generator.next() % 64) }
        for magnitude in edges + random {
            for exponent in -25...25 {
                let text = "\(magnitude % 2 == 0 ? "" : "-")\(magnitude)e\(exponent)"
                let found = try #require(ExactDecimal(text)).approximation
                if found.bitPattern != Double(text)?.bitPattern {
                    Issue.record("\(text): \(found)")
                }
            }
        }
    }
}
