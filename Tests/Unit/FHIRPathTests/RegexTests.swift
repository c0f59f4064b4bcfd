import FHIRPath
import Foundation
import Testing

@Suite struct RegexTests {
    @Test func syntaxAndSubstitution() {
        expectOutcomes(
            #"""
            'LS1 4AP'.matches('^[A-Z]{1,2}\\d[A-Z\\d]? \\d[A-Z]{2}$') ==> true
            'a\nb'.matches('^a.b$') and 'a\n'.matches('^a$').not() ==> true
            'a\nb'.matches('(?m)^b') and 'É'.matches('(?i)é') ==> true
            'aB'.matches('(?i:A)b') or 'ab'.matchesFull('a|b') ==> false
            'Zoë-]'.matchesFull('\\p{Lu}\\p{L}+[\\W][]]') ==> true
            'a cat'.matches('\\bcat\\b') and 'scat'.matches('\\bcat').not() ==> true
            '31/01/1984'.replaceMatches('(?<d>\\d+)/(\\d+)/(\\d+)', '$3-$2-${d}\\$') ==> 1984-01-31$
            'aaa'.replaceMatches('a+?', 'b') | 'ab'.replaceMatches('x*', '-') ==> bbb, -a-b-
            'a'.replaceMatches('a', '$1') ==> evaluation error
            'a'.matches('(a') ==> evaluation error
            'a'.matches('[b-a]') ==> evaluation error
            'a'.matches('(a)\\1') ==> evaluation error
            'a'.matches('(?=a)') ==> evaluation error
            'a'.matches('^' + 'a') ==> true
            """#)
    }

    @Test func nestedQuantifiersTakeLinearWork() {
        var environment = FHIRPathEnvironment()
        environment.stepLimit = 50_000
        let input = String(repeating: "a", count: 1_000) + "!"
        for pattern in ["^(a+)+$", "^(a|aa)*$", "^(a*)*b"] {
            #expect(outcome("'\(input)'.matches('\(pattern)')", in: environment) == "false")
        }
    }

    @Test func agreesWithICUOnRandomPatterns() throws {
        var generator = TestGenerator(state: 1)
        func pick(_ choices: [String]) -> String { choices.randomElement(using: &generator)! }
        // Every group consumes input: engines differ on repeated groups that match nothing.
        func pattern(_ depth: Int) -> String {
            let atom =
                depth > 0 && Bool.random(using: &generator)
                ? "(\(pick(["a", "b", "."]))\(pattern(depth - 1))|\(pattern(depth - 1))c)"
                : pick(["a", "b", "c", ".", "[ab]", "[^a]"])
            return atom
                + pick(["", "", "*", "+", "?", "*?", "+?", "{2}", "{1,2}", "{0,2}?", "{2,}"])
        }
        for _ in 0..<600 {
            let text = pick(["", "^"]) + "(\(pattern(2)))" + pattern(1) + pick(["", "$"])
            let input = (0..<8).map { _ in pick(["a", "b", "c"]) }.joined()
            let expected = try NSRegularExpression(pattern: text).stringByReplacingMatches(
                in: input, range: NSRange(location: 0, length: 8), withTemplate: "<$1>")
            #expect(outcome("'\(input)'.replaceMatches('\(text)', '<$1>')") == expected, "\(text)")
        }
    }
}
