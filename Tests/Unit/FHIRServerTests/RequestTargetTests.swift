import Primitives
import Testing

@testable import FHIRDatabase
@testable import FHIRServer

@Suite struct RequestTargetTests {
    /// A question mark sends the same path through the general parser.
    @Test func aPlainPathSplitsAsOneWithAQuery() throws {
        var generator = SeededGenerator(seed: 1)
        let parts = ["/", "/", "a", "Patient", "+", " ", "$", "\r\n", "\0", "%41", "é", "\u{301}"]
        for _ in 0..<500 {
            let path = (0..<generator.next() % 7).map { _ in parts.randomElement(using: &generator)!
            }.joined()
            #expect(try RequestTarget(path).path == RequestTarget(path + "?").path)
        }
    }
}
