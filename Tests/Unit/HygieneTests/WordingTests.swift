import Foundation
import Testing

/// Users search for the usual terms, so help, errors and log messages must use them.
@Suite struct WordingTests {
    private static let replacements: [String: String] = [
        "the answer ": "the response", "an answer ": "a response", "be told": "be encoded",
        "is told": "is notified", "let go": "erased", "not known here": "unsupported",
        "that says nothing": "that is empty", "make room": "free disk space",
        "look at the disk": "check the disk", "under way": "in flight", "anew": "again",
        "whoever": "the subject's name", "stands in": "is in", "stand in": "are in",
        "given way": "been throttled", "on its way": "in transit", "be had": "be fetched",
        "ask another": "retry at another",
    ]

    /// Released clients and members compare these messages.
    private static let frozen = ["the answer takes more than", "ask another member\""]

    @Test func messagesUseTheUsualTerms() throws {
        let phrases = Self.replacements.keys.joined(separator: "|")
        // A line that is not a comment, has a quotation mark, and has a phrase after it.
        let pattern = try NSRegularExpression(
            pattern: "^[^\"/\n]*+\".*?\\b(\(phrases))\\b.*", options: .anchorsMatchLines)
        // The simulator's findings are for its developers, and `PlantedFinding` classifies them by their text.
        for file in try Repository().files(below: "Sources", extensions: ["swift"])
        where !["/Simulation/", "/PlantedBug", "/Generated/"].contains(where: {
            file.path.contains($0)
        }) {
            let text = NSString(string: file.text)
            let whole = NSRange(location: 0, length: text.length)
            for match in pattern.matches(in: file.text, range: whole) {
                let line = text.substring(with: match.range)
                if Self.frozen.contains(where: { line.contains($0) }) { continue }
                let better = Self.replacements[text.substring(with: match.range(at: 1))] ?? ""
                Issue.record("\(file.path): write \"\(better)\" in \(line)")
            }
        }
    }
}
