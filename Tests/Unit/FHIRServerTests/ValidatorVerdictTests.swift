import FHIRValidation
import Foundation
import HTTPTypes
import JSON
import Testing

/// `$validate`, with its profile and extension checks, against the verdicts of HL7's Java validator.
@Suite struct ValidatorVerdictTests {
    private static let folder = (0..<5).reduce(URL(fileURLWithPath: #filePath)) { url, _ in
        url.deletingLastPathComponent()
    }
    .appendingPathComponent("shared/fhir/test-cases/validator")

    /// docs/reference/validation.md gives the reasons.
    private static let disagreements = ["bad-bundle-reference-type.xml"]

    @Test(
        .enabled(
            if: FileManager.default.fileExists(atPath: folder.path),
            "needs ../shared beside the checkout"))
    func verdictsAgree() async throws {
        try await withIndexedFHIR { fhir in
            func bytes(_ name: String) throws -> [UInt8] {
                try Array(Data(contentsOf: Self.folder.appendingPathComponent(name)))
            }
            let cases = try #require(try JSONParser.parse(bytes("expected.json")).array)
            var disagreements: [String] = []
            for entry in cases {
                let file = try #require(entry["file"]?.string)
                let content = try bytes(file)
                var isValid = false
                if let resource = try? file.hasSuffix(".xml")
                    ? FHIRXML.read(content) : JSONParser.parse(content)
                {
                    let wrapped: JSONValue = [
                        "resourceType": "Parameters",
                        "parameter": [["name": "resource", "resource": resource]],
                    ]
                    let issues =
                        try await fhir.post("$validate", wrapped).body["issue"]?.array ?? []
                    isValid = !issues.contains { $0["severity"] == "error" }
                }
                if entry["valid"] != .bool(isValid) { disagreements.append(file) }
            }
            #expect(disagreements.sorted() == Self.disagreements)
            #expect(disagreements.count * 10 <= cases.count)
        }
    }
}
