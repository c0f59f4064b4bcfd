import FHIRCore
import JSON
import Testing

/// Compares the paths that work on whole words of text with the standard library's.
@Suite struct ShortStringTests {
    private static func texts(seed: UInt64) -> [String] {
        var generator = SplitMix(state: seed)
        let pieces: [String] = ["a", "a", "a", "a", "a", "B", "_", "\"", "\\", "\n", "\0", "é"]
        return (0..<300).map { number in
            let choices: ArraySlice<String> = pieces.prefix(number % 3 == 0 ? pieces.count : 6)
            return (0..<number % 20).map { _ in choices.randomElement(using: &generator)! }.joined()
        }
    }

    /// The same text on the heap, however short it is.
    private static func allocated(_ text: String) -> String {
        var copy: String = ""
        copy.reserveCapacity(100)
        copy.unicodeScalars.append(contentsOf: text.unicodeScalars)
        return copy
    }

    @Test(arguments: [1, 2] as [UInt64])
    func aStringSurvivesWritingAndParsing(seed: UInt64) throws {
        for text in Self.texts(seed: seed) {
            let bytes: [UInt8] = JSONValue.string(text).serialized()
            #expect(bytes == JSONValue.string(Self.allocated(text)).serialized())
            // The parser reads whole words only if enough text follows.
            for padding in [0, 16] {
                let parsed: JSONValue = try JSONParser.parse(
                    bytes + [UInt8](repeating: 0x20, count: padding))
                let found: String = try #require(parsed.string)
                #expect(found == text && found.hashValue == text.hashValue)
                #expect(Array(found.utf8) == Array(text.utf8) && found.count == text.count)
            }
        }
    }

    @Test(arguments: [1, 2] as [UInt64])
    func comparisonsAndLookupsFollowTheBytes(seed: UInt64) {
        let texts: [String] = Array(Self.texts(seed: seed).prefix(80))
        for a in texts {
            for b in texts {
                let isSame: Bool = a.utf8.elementsEqual(b.utf8)
                let results: [Bool] = [b, Self.allocated(b)].flatMap { other -> [Bool] in
                    let object = JSONObject([JSONObject.Member(other, .string(other))])
                    return [
                        sameScalars(a, other), sameScalars(other, a), object[a] != nil,
                        object.has(b, equalTo: a),
                    ]
                }
                #expect(!results.contains(!isSame))
            }
        }
    }

    @Test func aWordIsFoldedAsInALongerText() {
        for byte in UInt8(0x21)...0x7F {
            let word: String = "a" + String(decoding: [byte], as: UTF8.self)
            #expect(StringFolding.fold(word) == StringFolding.fold(word + " "))
        }
    }

    @Test func aReferenceToTheOwnVersionIsFoundAtEveryOffset() {
        let mark: [UInt8] = Array(("_history/" + ReferenceResolver.ownVersion).utf8)
        for offset in 0..<20 {
            let text: [UInt8] = [UInt8](repeating: UInt8(ascii: "_"), count: offset) + mark
            #expect(ReferenceResolver.mayHaveOwnVersion(text))
            #expect(!ReferenceResolver.mayHaveOwnVersion(Array(text.dropLast())))
            #expect(!ReferenceResolver.mayHaveOwnVersion(Array(text.prefix(offset))))
        }
    }
}
