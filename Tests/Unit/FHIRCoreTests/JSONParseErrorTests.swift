import JSON
import Testing

@Suite struct JSONParseErrorTests {
    private func failure(_ text: String) -> JSONParseError? {
        #expect(throws: JSONParseError.self) { try JSONParser.parse(text.utf8) }
    }

    @Test(arguments: [
        ("[\r\n 1\r\n 2]", "expected ',' or ']', but found '2' at line 3, column 2"),
        ("\n\"é", "expected a closing double quote, but the text ends at line 2, column 3"),
        ("\"\\", "expected a closing double quote, but the text ends at line 1, column 3"),
        ("[\u{A0}]", "expected a value, but found byte 0xC2 at line 1, column 2"),
        ("[01]", "expected a number such as 0, -1.5 or 2e3 at line 1, column 2"),
    ])
    func aMessageGivesThePositionAndTheExpectation(_ text: String, _ message: String) {
        #expect(failure(text)?.description == message)
    }

    @Test func aPositionCanBeMovedIntoAFile() throws {
        let first = try #require(failure("[?")).after(lines: 4, "é ".utf8)
        #expect([first.line, first.column] == [5, 4])
        let later = try #require(failure("[\n?")).after(lines: 4, "é ".utf8)
        #expect([later.line, later.column] == [6, 1])
    }

    /// The tokens of a random value, each with the words for what the grammar expects there.
    private func tokens(depth: Int, _ random: inout SplitMix) -> [(String, String)] {
        guard depth > 0 else {
            let scalars = ["-1.5", "null", #""é😀\n""#]
            return [(scalars.randomElement(using: &random)!, "a value")]
        }
        let isObject = Bool.random(using: &random)
        let closing = isObject ? "}" : "]"
        var all = [(isObject ? "{" : "[", "a value")]
        for left in (0..<Int.random(in: 1...3, using: &random)).reversed() {
            if isObject {
                all.append(("\"ü\(left)\"", "a member name in double quotes"))
                all.append((":", "':'"))
            }
            let inner = Int.random(in: 0..<depth, using: &random)
            all += tokens(depth: inner, &random)
            all.append((left > 0 ? "," : closing, "',' or '\(closing)'"))
        }
        return all
    }

    @Test func aWrongOrMissingTokenIsReportedWhereItBelongs() throws {
        for seed in UInt64(1)...50 {
            var random = SplitMix(state: seed)
            var (text, line, column) = ("", 1, 1)
            for (token, expected) in tokens(depth: 3, &random) {
                let spaces = ["", " ", "\t", "\n", "\r\n"]
                let space = spaces.randomElement(using: &random)!
                text += space
                column += space.count
                if space.utf8.last == 0x0A { (line, column) = (line + 1, 1) }
                for (rest, found) in [("", "the text ends"), ("?\n", "found '?'")] {
                    let message =
                        "expected \(expected), but \(found) at line \(line), column \(column)"
                    #expect(failure(text + rest)?.description == message, "seed \(seed)")
                }
                text += token
                column += token.unicodeScalars.count
            }
            _ = try JSONParser.parse(text.utf8)
        }
    }
}
