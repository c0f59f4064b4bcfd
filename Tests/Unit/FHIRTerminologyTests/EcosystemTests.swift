import Foundation
import JSON
import SNOMED
import TerminologyImport
import Testing

@testable import FHIRTerminology

/// The tests of HL7/fhir-tx-ecosystem-ig that apply to an R4 server with flat expansions.
@Suite(.enabled(if: SharedData.isPresent, "needs ../shared beside the checkout"))
struct EcosystemTests {
    private static let operations: [String: TerminologyOperation] = [
        "expand": .expand, "validate-code": .validateInValueSet,
        "cs-validate-code": .validateInCodeSystem, "lookup": .lookup, "subsumes": .subsumes,
        "translate": .translate,
    ]

    /// The tests that fail, under the reason.
    private static let knownFailures: [Reason: String] = [
        .nesting: """
        stored-expansion-compose-available stored-expansion-compose-unavailable
        stored-expansion-expand-activeonly stored-expansion-expand-activeonly-false
        stored-expansion-expand-check-version stored-expansion-expand-designations
        stored-expansion-expand-filter-parent stored-expansion-expand-force-version
        stored-expansion-expand-lang-en stored-expansion-expand-lang-en-us
        stored-expansion-expand-lang-made stored-expansion-expand-lang-vs
        stored-expansion-expand-made-activeonly stored-expansion-expand-made-filter
        stored-expansion-expand-none stored-expansion-expand-property
        stored-expansion-expand-supplement stored-expansion-expand-version-other-system
        stored-expansion-import-unavailable stored-expansion-system-version-pinned
        """,
        .location: """
        combination-bad inactive-2-validate inactive-3-validate inactive-3a-validate
        inactive-3b-validate inactive-4-validate inactive-5-validate
        inactive-enum-activeonly-validate inactive-filter-activeonly-validate
        snomed-inactive-display-lenient snomed-inactive-display-notlenient unknown-system1
        validation-fragment-code-bad-code validation-fragment-codeableconcept-bad-code
        validation-fragment-coding-bad-code validation-simple-coding-bad-code-inactive
        """,
        .unpublishedEdition: """
        snomed-expand-implicit-edition snomed-expand-implicit-version
        """,
        .title: "snomed-expand-count-all",
        .listWithoutSystem: """
        validation-enumerated-not-available-case validation-enumerated-not-available-listed
        """,
        .inference: "validation-missing-vs-code-no-system",

        .strictECL: """
        snomed-expand-ecl-memberOf-nonRefset snomed-expand-ecl-or-with-refined-operand
        """,
        .groupedLaterality: "snomed-lookup-normal-form",
    ]

    private enum Reason {
        /// They expect nested codes, and have no variant for flat expansions.
        case nesting
        /// They require the deprecated `issue.location`, which 99 issues of other tests forbid.
        case location
        /// They expect the URI of an unpublished edition (`xsct`), which neither the request nor RF2 gives.
        case unpublishedEdition
        /// They expect one server's title for an implicit value set.
        case title
        /// A code that a value set lists is valid here although its system is not loaded.
        case listWithoutSystem
        /// A code without a system is looked for in all systems, even without `inferSystem`.
        case inference
        /// They expect a result for `^` before a concept that is no reference set, and for a refinement
        /// after `OR` without the brackets that the grammar requires.
        case strictECL
        /// It expects laterality in a group, which the concept model forbids.
        case groupedLaterality
    }

    private func file(_ name: JSONValue?) throws -> JSONValue {
        try SharedData.json(at: "terminology/tests/" + #require(name?.string))
    }

    @Test func responsesAreTheExpectedOnes() throws {
        let built = try TerminologyImport.build(paths: [
            SharedData.root.path + "/terminology/snomed"
        ])
        let release = try Release(bytes: built.bytes)
        var failures: [String: String] = [:]
        var counts: [Bool: (passed: Int, all: Int)] = [:]
        let known = Self.knownFailures.flatMap { reason, names in
            names.split(whereSeparator: \.isWhitespace).map { (String($0), reason) }
        }
        let reasons = Dictionary(uniqueKeysWithValues: known)
        for suite in try file("test-cases.json").items("suites") {
            let setup = try suite.items("setup").map { CrossVersion.r4(try file($0)) }
            // The runner sends definitions with each request. Stored ones must do as well.
            let stored = Terminology(source: InMemoryDefinitions(setup, release: release))
            let empty = Terminology(source: InMemoryDefinitions(release: release))
            for test in suite.items("tests") where test["mode"] == nil && test["version"] != "!4.0"
            {
                let name = try #require(test["name"]?.string)
                let (response, expected) = try run(test, on: empty, sending: setup)
                failures[name] = ResponsePattern.difference(expected, response)
                counts[suite["mode"] == "snomed", default: (0, 0)].all += 1
                counts[suite["mode"] == "snomed"]?.passed += failures[name] == nil ? 1 : 0
                if let reason = reasons[name], reason == .nesting || reason == .location {
                    #expect(
                        ResponsePattern.difference(Self.plain(expected), response) == nil, "\(name)"
                    )
                }
                if !setup.isEmpty, !name.hasPrefix("search-lang") {
                    #expect(try run(test, on: stored, sending: []).response == response, "\(name)")
                }
            }
        }
        for (name, difference) in failures.sorted(by: <) where reasons[name] == nil {
            Issue.record("\(name): \(difference.prefix(400))")
        }
        #expect(reasons.keys.filter { failures[$0] == nil } == [])
        let (snomed, general) = try (#require(counts[true]), #require(counts[false]))
        print("HL7's terminology tests: \(snomed) for SNOMED CT, and \(general) others")
        #expect(snomed.passed * 100 >= snomed.all * 95 && general.passed * 100 >= general.all * 90)
    }

    /// An error is an OperationOutcome, which only a test of a status 4xx expects.
    private func run(_ test: JSONValue, on terminology: Terminology, sending setup: [JSONValue])
        throws -> (response: JSONValue, expected: JSONValue)
    {
        var parameters = try CrossVersion.r4(file(test["request"])).items("parameter")
        if let profile = test["profile"] { parameters += try file(profile).items("parameter") }
        if let isLenient = test["lenient-display"] {
            parameters.append(["name": "lenient-display-validation", "valueBoolean": isLenient])
        }
        parameters += setup.map { ["name": "tx-resource", "resource": $0] }
        do {
            let response = try terminology.perform(
                #require(Self.operations[test["operation"]?.string ?? ""]),
                OperationParameters(parameters: parameters), instance: nil,
                acceptLanguage: test["Accept-Language"]?.string, timestamp: "2024-01-01T00:00:00Z")
            let expected = test["response:flat"] ?? test["response:200"] ?? test["response"]
            return (CrossVersion.r5(response), try file(expected))
        } catch let error as TerminologyError {
            let outcome: JSONValue = ["resourceType": "OperationOutcome", "issue": [error.issue()]]
            return (outcome, try file(test["response:4xx"] ?? test["response"]))
        }
    }

    /// Flattens an expected expansion, and removes `location`.
    private static func plain(_ value: JSONValue) -> JSONValue {
        guard var object = value.object else {
            return value.array.map { .array($0.map(plain)) } ?? value
        }
        object.mapValues { plain($1) }
        object["location"] = nil
        object["contains"] = object["contains"]?.array.map { entries in
            .array(
                entries.flatMap { entry -> [JSONValue] in
                    var own = entry.object ?? JSONObject()
                    own["contains"] = nil
                    return [.object(own)] + entry.items("contains")
                })
        }
        return .object(object)
    }
}
