import FHIRPath
import FHIRSchema
import Foundation
import FoundationXML
import JSON
import Testing

/// HL7's test suite, `tests-fhir-r4.xml`.
@Suite(SharedData.required) struct OfficialSuiteTests {
    /// Functions that are in neither FHIRPath 2.0.0 nor R4. Their tests must fail to compile.
    static let newerFunctions = [
        "encode", "decode", "escape", "unescape", "sort", "lowBoundary", "highBoundary",
        "precision",
    ]

    /// The tests that do not pass, by expression, with the reason.
    static let exceptions = [
        "@1973-12-25T00:00:00.000+10:00 + 0.1 's'":
            "expects 0.1 s to be dropped; FHIRPath 6.7 drops fractions only above seconds"
    ]

    @Test func everyTestPassesExceptThoseListed() throws {
        let suite = try SharedData.xml("test-cases/fhirpath/tests-fhir-r4.xml")
        var inputs: [String: FHIRNode] = [:]
        var (passed, newer) = (0, 0)
        var failed: Set<String> = []
        for test in suite.childElements("group").flatMap({ $0.childElements("test") }) {
            let text = try #require(test.childElements("expression").first?.stringValue)
            if Self.newerFunctions.contains(where: { text.contains(".\($0)(") }) {
                #expect(outcome(text) == "semantic error", "\(text)")
                newer += 1
                continue
            }
            if let file = test["inputfile"], inputs[file] == nil {
                inputs[file] = try SharedData.resource("test-cases/fhirpath/input/" + file)
            }
            if let failure = failure(of: test, text, on: test["inputfile"].flatMap { inputs[$0] }) {
                #expect(Self.exceptions[text] != nil, "\(text): \(failure)")
                failed.insert(text)
            } else {
                passed += 1
            }
        }
        #expect(failed == Set(Self.exceptions.keys), "remove the exceptions that now pass")
        #expect(passed >= 400 && passed >= 19 * failed.count)
        print("FHIRPath suite: \(passed) pass, \(failed.count) fail, \(newer) use newer functions")
    }

    private func failure(of test: XMLElement, _ text: String, on input: FHIRNode?) -> String? {
        let element = test.childElements("expression")[0]
        let invalid = element["invalid"]
        var environment = FHIRPathEnvironment(
            now: Temporal("2026-03-01T09:30:00.000Z", as: .dateTime))
        environment.conformsTo = { node, url in
            Schema.r4.type(named: url.components(separatedBy: "/StructureDefinition/").last ?? "")
                .map(node.type.isSubtype(of:))
        }
        var items: FHIRPathCollection
        do {
            let expression = try FHIRPathExpression(text)
            if (test["mode"] ?? element["mode"]) == "strict", let input {
                try expression.check(against: input.type)
            }
            items = try expression.evaluate(on: input, in: environment)
        } catch {
            let isExpected = invalid == "syntax" ? error.kind == .syntax : invalid != nil
            return isExpected ? nil : error.description
        }
        if invalid != nil { return "no error" }
        if test["predicate"] == "true" { items = [.boolean(!items.isEmpty)] }
        var actual = items.map {
            "\($0.typeName.split(separator: ".")[1].lowercased()) \(render($0))"
        }
        var expected = test.childElements("output").enumerated().map { index, output in
            let text = output.stringValue ?? ""
            let type =
                output["type"] ?? actual.dropFirst(index).first?.prefix { $0 != " " }.lowercased()
            return "\(type?.lowercased() ?? "") \(text.trimmingPrefix("@"))"
        }
        if test["ordered"] == "false" { (actual, expected) = (actual.sorted(), expected.sorted()) }
        return actual == expected ? nil : "got \(actual), expected \(expected)"
    }
}
