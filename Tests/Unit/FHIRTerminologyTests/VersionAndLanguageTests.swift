import JSON
import Testing

@testable import FHIRTerminology

@Suite struct VersionAndLanguageTests {
    let terminology: Terminology

    /// Version 1.0.0 has the codes a and b, and 1.2.0 has a and c.
    init() throws {
        func system(_ version: String, _ other: String) throws -> JSONValue {
            try json(
                """
                {'resourceType':'CodeSystem','url':'urn:s','version':'\(version)','language':'en',
                 'status':'draft','concept':[{'code':'\(other)','display':'Other'},{'code':'a',
                 'display':'A \(version)','designation':[{'language':'cy-GB','value':'Un'}]}]}
                """)
        }
        func rule(_ version: String) -> String { "{'system':'urn:s','version':'\(version)'}" }
        let composes = [
            "any": "'include':[{'system':'urn:s'}]", "old": "'include':[\(rule("1.0.0"))]",
            "wild": "'include':[\(rule("1.x.x"))]",
            "both": "'include':[\(rule("1.0.0")),\(rule("1.2.0"))]",
            "new": "'include':[\(rule("1.2.0"))],'exclude':[\(rule("1.0.0"))]",
        ]
        let map = try json(
            """
            {'resourceType':'ConceptMap','url':'urn:m','group':[{'source':'urn:s','target':'urn:t',
             'element':[{'code':'a','target':[{'code':'x','equivalence':'wider'}]}],
             'unmapped':{'mode':'other-map','url':'urn:m'}}]}
            """)
        let valueSets = try composes.map { try valueSet("urn:" + $0, "'compose':{\($1)}") }
        terminology = try Terminology(
            source: InMemoryDefinitions(
                [system("1.0.0", "b"), system("1.2.0", "c"), map] + valueSets))
    }

    @Test(arguments: [
        ("any", "c a"), ("any&system-version=urn:s|1.0.x", "b a"),
        ("old&system-version=urn:s|1.2.0", "b a"),
        ("old&force-system-version=urn:s|1.2.0", "c a"), ("wild", "c a"), ("both", "b a c a"),
        ("both&versionsMatch=true", "b a c"), ("new", "c"), ("new&versionsMatch=false", "c a"),
    ])
    func versionsAreChosenByRulesAndParameters(text: String, codes: String) throws {
        #expect(try terminology.codes("url=urn:" + text).joined(separator: " ") == codes)
    }

    /// The expected text is the result, and then the kinds of the issues.
    @Test(arguments: [
        ("any&code=b", "false not-in-vs invalid-code"), ("wild&code=b&systemVersion=1.0.0", "true"),
        ("old&code=a&systemVersion=1.2.0", "false vs-invalid"),
        ("any&code=a&systemVersion=9", "false vs-invalid not-found"),
        ("old&code=a&check-system-version=urn:s|1.2.x", "false version-error"),
        ("both&code=a&display=A 1.0.0", "true"), ("any&code=A", "true code-rule"),
        ("any&code=a&display=Un&displayLanguage=cy", "true"),
        ("any&code=a&display=Un&displayLanguage=en", "false invalid-display"),
    ])
    func validationChecksVersionAndLanguage(text: String, expected: String) throws {
        let response = try terminology.perform(
            .validateInValueSet, query("system=urn:s&url=urn:" + text))
        let issues = response.items("parameter").flatMap { $0["resource"]?.items("issue") ?? [] }
        let kinds = issues.compactMap { $0["details"]?.items("coding").first?.text }
        #expect(kinds.first == "status-check")
        #expect(
            ([response.output("result") ?? ""] + kinds.dropFirst()).joined(separator: " ")
                == expected)
    }

    @Test(arguments: [
        ("cy", "Other Un"), ("en;q=0.5, cy", "Other Un"), ("cy,*;q=0", "- Un"),
        ("de", "Other A 1.2.0"),
    ])
    func displaysFollowTheLanguages(list: String, expected: String) throws {
        let entries = try terminology.expansion("url=urn:any&displayLanguage=" + list).items(
            "contains")
        #expect(entries.map { $0["display"]?.string ?? "-" }.joined(separator: " ") == expected)
    }

    @Test func badLanguagesVersionsAndMapsAreRefused() throws {
        #expect(failure { try terminology.codes("url=urn:any&displayLanguage=-") } == .processing)
        #expect(
            failure { try terminology.codes("url=urn:old&check-system-version=urn:s|1.2.0") }
                == .exception)
        #expect(
            failure { try terminology.perform(.translate, query("system=urn:s&code=c")) }
                == .processing)
        let back = try terminology.perform(.translate, query("system=urn:t&code=x&reverse=true"))
        #expect(
            back.items("parameter").flatMap { $0.items("part") }.prefix(2).map(\.valueText) == [
                "narrower", "a",
            ])
    }
}
