import NHSRecords
import Primitives
import Testing

@Suite struct StringFieldsTests {
    @Test func bytesAgreeWithCharacters() {
        let pieces: [String] = [" ", " ", ",", "a", "Z", "@", "[", "0", "\r", "\n", "É", "\u{301}"]
        var generator = SeededGenerator(seed: 1)
        for _ in 0..<2_000 {
            let count: Int = Int.random(in: 0...6, using: &generator)
            let text: String = (0..<count).map { _ in pieces.randomElement(using: &generator) ?? ""
            }.joined()
            for splitsMax in [0, 1, 2, Int.max] {
                let expected: [String] = text.split(separator: " ", maxSplits: splitsMax).map(
                    String.init)
                #expect(text.fields(separatedBy: " ", splitsMax: splitsMax) == expected)
            }
            #expect(text.lastCharacters(3) == String(text.suffix(3)))
            #expect(text.inLowerCase == text.lowercased())
        }
    }
}
