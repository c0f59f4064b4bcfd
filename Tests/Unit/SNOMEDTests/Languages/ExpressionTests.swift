import Primitives
import SNOMED
import Testing

@Suite struct ExpressionTests {
    private let edition = Clinic.edition

    private func parse(_ template: String) throws -> ConceptExpression {
        try ConceptExpression(Clinic.text(template), in: edition)
    }

    @Test func writesTheCanonicalTextAndTheDisplay() throws {
        let expression = try parse(
            "=== $drug |x| + $tablet : $count = #2 { $site = ($lung) }{$brand=\"\\\"\"}")
        #expect(
            expression.text(in: edition)
                == Clinic.text("$drug+$tablet:$count=#2,{$site=$lung},{$brand=\"\\\"\"}"))
        let display = try parse("$illness:$site=($lung:$laterality=$left)").text(in: edition) {
            edition.preferredTerm(of: $0)?.prefix(2).lowercased()
        }
        #expect(
            display == Clinic.text("$illness|sj|:$site|si|=($lung|lu|:$laterality|la|=$left|le|)"))
    }

    @Test func refusesMalformedAndOversizedText() {
        func nested(_ count: Int) -> String {
            String(repeating: "$lung:$site=(", count: count) + "$lung"
                + String(repeating: ")", count: count)
        }
        let cases = [
            "$illness:{$site=$lung:$laterality=$left}": "syntax: Expected '}'",
            "$illness:{$site=$lung},$form=$swelling": "syntax: Expected '{'",
            "$illness:": "syntax: Expected a SNOMED", "<< $illness": "syntax: Expected a SNOMED",
            "$drug:$count=#01": "syntax: Expected '#'", "$drug+999999000": "unknownConcept",
            nested(32): "accepted", nested(33): "tooLarge: More than 32 levels",
            "$lung" + String(repeating: " ", count: ConceptExpression.bytesMax):
                "tooLarge: The text",
        ]
        for (text, message) in cases {
            #expect(refusal { try parse(text) }.hasPrefix(message), "\(text)")
        }
    }

    @Test func checksTheConceptModel() {
        let cases = [
            "$illness:$site=$lung,$site=$liver,{$site=($lung:$laterality=$left)}": "",
            "$drug:$count=#1,{$strength=#9.9},{$strength=#20}": "",
            "$illness:$lung=$site": "$lung is not a concept model attribute",
            "$drug:$brand=\"a\"": "$brand has no rule",
            "$lung:$site=$lung": "$site cannot refine $lung",
            "$illness:$site=($liver:$laterality=$left)": "$laterality cannot refine $liver",
            "$lung:{$laterality=$left}": "$laterality cannot be in a group",
            "$lung:$laterality=$left,$laterality=$right": "$laterality occurs 2 times, but",
            "$illness:{$site=$lung,$site=$liver}": "$site occurs 2 times in a group",
            "$lung:$laterality=$side": "$laterality cannot have the value $side",
            "$lung:$laterality=#1": "$laterality cannot have",
            "$drug:$count=#1.5": "$count cannot have",
            "$drug:$strength=#0": "$strength cannot have",
            "$drug:$strength=#10": "$strength cannot have",
            "$drug:$strength=$left": "$strength cannot have",
        ]
        for (text, fault) in cases {
            let found = refusal { try parse(text).validate(in: edition) { _ in } }
            let expected =
                fault.isEmpty ? "accepted" : Clinic.text("conceptModel: The attribute " + fault)
            #expect(found.hasPrefix(expected), "\(text): \(found)")
        }
    }

    @Test func comparesMeanings() {
        let cases = [
            ("$lungIllness", "$illness:$site=$lung", "equivalent"),
            ("$illness+$finding", "$illness", "equivalent"),
            ("$tablet", "$tablet:{$strength=#2.5}", "equivalent"),
            ("$lungIllness", "$illness:{$exactSite=($lung:$laterality=$right)}", "subsumes"),
            ("$illness:{$site=($lung:$laterality=$side)}", "$leftLungIllness", "subsumes"),
            ("$swollenLung", "$lungIllness:{$form=$swelling}", "subsumedBy"),
            ("<<< $illness:$site=$lung", "$lungIllness", "subsumedBy"),
            ("$leftLung", "$lung:$laterality=$left", "subsumedBy"),
            ("$lung", "$liver", "notSubsumed"),
            ("$lungIllness", "$finding:{$site=$leftLung}", "undecidable"),
        ]
        for (left, right, expected) in cases {
            let found = refusal {
                try parse(left).subsumption(of: parse(right), in: edition) { _ in }
            }
            #expect(
                found == "accepted: \(expected)" || found.hasPrefix(expected),
                "\(left) \(right): \(found)")
        }
    }

    @Test func theNormalFormHasOnlyPrimitivesAndNothingRedundant() throws {
        let normal = try parse("$swollenLung+$finding:$site=$body,$site=$leftLung")
            .normalForm(in: edition) { _ in }
        let expected =
            "$illness:{$site=$lung,$form=$swelling},{$site=($leftLung:$laterality=$left)}"
        #expect(normal.text(in: edition) == Clinic.text(expected))
    }

    @Test func testsAnExpressionAgainstConstraints() throws {
        let rightLung = "$illness:$site=($lung:$laterality=$right)"
        let cases = [
            (rightLung, "< $lungIllness", true), (rightLung, "$lungIllness", false),
            (rightLung, "<< ($lungIllness {{ C active = 1 }})", true),
            (rightLung, "<< $illness MINUS << $lungIllness", false),
            (rightLung, "* : { $site = (* : $laterality = $right) }", true),
            (rightLung, "^ $problems", false), ("$illness+$finding", "^ $problems", true),
            ("$illness:$site=$lung", "< $lungIllness", false),
            ("$illness:$site=$lung", "> $swollenLung", true),
            ("$lungIllness:$site=$leftLung", "* : [1..1] $site = *", true),
            ("$lungIllness:$site=$liver", "* : [1..1] $site = *", false),
        ]
        for (text, ecl, expected) in cases {
            let constraint = try ConceptConstraint(Clinic.text(ecl), in: edition) { _ in }
            #expect(try constraint.contains(parse(text)) { _ in } == expected, "\(text) in \(ecl)")
        }
        let dotted = try ConceptConstraint("* . *", in: edition) { _ in }
        #expect(refusal { try dotted.contains(parse(rightLung)) { _ in } }.hasPrefix("undecidable"))
    }

    @Test func randomExpressionsSurviveWritingAndNormalising() throws {
        var random = SeededGenerator(seed: 2)
        func expression(_ depth: Int) -> String {
            let names = Clinic.names.prefix(17).map { "$" + $0 }
            var text = names.randomElement(using: &random)!
            for index in 0..<random.next() % 3 where depth > 0 {
                let pairs = (0...random.next() % 2).map { _ in
                    ["$site", "$exactSite", "$form"].randomElement(using: &random)!
                        + "=(\(expression(depth - 1)))"
                }
                text += (index == 0 ? ":{" : "{") + pairs.joined(separator: ",") + "}"
            }
            return text
        }
        for _ in 0..<150 {
            let text = Clinic.text(expression(2))
            try #require(fuzzLanguages(Array(text.utf8)) ?? 0 > 0, "\(text)")
        }
    }
}
