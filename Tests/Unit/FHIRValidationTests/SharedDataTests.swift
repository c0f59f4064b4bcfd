import FHIRValidation
import Foundation
import JSON
import Testing

@Suite(.enabled(if: SharedData.isPresent, "needs ../shared beside the checkout"))
struct SharedDataTests {
    /// Checks that exactly the listed files have errors, and that each error has the listed text.
    private func check(_ folder: String, files: [String], invalid: [String: [String]] = [:]) throws
    {
        #expect(!files.isEmpty && Set(invalid.keys).isSubset(of: files))
        for file in files {
            // A rule that could not be evaluated counts as an error here.
            let budget = ValidationBudget()
            let errors = validator.validate(
                try SharedData.load(folder + "/" + file), budget: budget
            )
            .issues.filter { $0.severity == .error || $0.code == .processing }
            #expect(budget.used < budget.limit / 100, "\(file)")
            let reasons = invalid[file] ?? []
            let unexpected = errors.filter { !reasons.contains(where: $0.description.contains) }
            let missing = reasons.filter { reason in
                !errors.contains { $0.description.contains(reason) }
            }
            let summary =
                unexpected.prefix(3).map(\.description) + missing.map { "no error: " + $0 }
            if !summary.isEmpty { Issue.record("\(file): \(summary.joined(separator: " | "))") }
        }
    }

    @Test func officialExamples() throws {
        let folder = "fhir/r4-examples"
        let invalid = [
            "ActivityDefinition-heart-valve-replacement.json": ["narrative is empty"],
            "EventDefinition-example.json": ["narrative is empty"],
            "DeviceMetric-example.json": ["parent cannot refer to DeviceDefinition"],
            "DeviceUseStatement-example.json": ["reasonReference cannot refer to Procedure"],
            "MedicationRequest-medrx0301.json": ["performer cannot refer to Practitioner"],
            "Observation-clinical-gender.json": ["performer cannot refer to Encounter"],
            "Questionnaire-qs1.json": ["linkId is required"],
        ]
        try check(folder, files: SharedData.files(in: folder), invalid: invalid)
    }

    /// Every eighth bundle, or all of them if `SPINE_TEST_ALL_SYNTHEA` is set.
    @Test func synthea() throws {
        let step = ProcessInfo.processInfo.environment["SPINE_TEST_ALL_SYNTHEA"] == nil ? 8 : 1
        let files = try SharedData.files(in: "fhir/synthea")
        try check(
            "fhir/synthea",
            files: stride(from: files.count - 1, through: 0, by: -step).map { files[$0] })
    }

    @Test func nhsExamples() throws {
        let files = try SharedData.files(in: "nhs").filter {
            (try? SharedData.load("nhs/" + $0))?["resourceType"]?.string != nil
        }
        // The examples of these APIs break R4's rules: arrays for single values, and missing required elements.
        let invalid = ["eps-tracker/", "scr/"]
        try check("nhs", files: files.filter { !invalid.contains(where: $0.hasPrefix) })
    }

    /// The JSON cases on which HL7's Java validator has another verdict, with the reason.
    private static let differences = [
        "contract-binding-test.json": "codes outside required bindings need their code systems",
        "maiden-name.json": "the context of an extension needs its definition",
        "vs-bad-props.json": "the value of a filter needs the code system's properties",
    ]

    @Test func verdictsOfTheJavaValidator() throws {
        let folder = "fhir/test-cases/validator/"
        var count = 0
        for entry in try SharedData.load(folder + "expected.json").array ?? [] {
            guard let file = entry["file"]?.string, file.hasSuffix(".json") else { continue }
            let result = (try? JSONParser.parse(SharedData.bytes(folder + file))).map {
                validator.validate($0)
            }
            let agrees = entry["valid"] == .bool(result?.isValid ?? false)
            if agrees != (Self.differences[file] == nil) {
                Issue.record("\(file): agrees is \(agrees); \(result?.errors.prefix(3) ?? [])")
            }
            count += 1
        }
        #expect(Self.differences.count * 10 <= count)
    }
}
