import FHIRValidation
import Foundation
import JSON
import Testing

@Suite(.enabled(if: SharedData.isPresent, "needs ../shared beside the checkout"))
struct SharedDataTests {
    @Test func officialExamplesRoundTrip() throws {
        let files = try SharedData.files(in: "fhir/r4-examples", suffix: ".json")
        #expect(files.count > 300)
        for (index, file) in files.enumerated() {
            let resource = try SharedData.load(file)
            #expect(throws: Never.self, "\(file)") {
                let back = try FHIRXML.read(FHIRXML.write(resource, pretty: index % 2 == 0))
                expectSame(back, resource, file)
            }
        }
    }

    @Test func publishedPairsAgree() throws {
        let files = try SharedData.files(in: "fhir/test-cases/xml-json", suffix: ".xml")
        #expect(files.count > 40)
        for file in files {
            let expected = try SharedData.load(file.dropLast("xml".count) + "json")
            #expect(throws: Never.self, "\(file)") {
                expectSame(
                    comparable(try FHIRXML.read(SharedData.bytes(file))), comparable(expected), file
                )
            }
        }
    }

    /// The XML cases on which HL7's Java validator has another verdict, with the reason.
    private static let differences = [
        "bad-bundle-reference-type.xml": "R4 does not resolve Type/id against a urn:uuid fullUrl",
        "mr-m-simple-nossystem.xml": "a relative canonical is accepted, as in the R4 examples",
        "patient-extension-complex-bad1.xml": "the parts of an extension need its definition",
        "questionnaire-enableWhen-test-invalid.xml": "no invariant restricts enableWhen targets",
        "relative_reference_to_fullUrl.id_in_target_resource.xml":
            "an entry with a RESTful fullUrl is not required to have an id",
    ]

    @Test func verdictsOfTheJavaValidator() throws {
        let folder = "fhir/test-cases/validator/"
        let validator = ResourceValidator()
        var count = 0
        for entry in try SharedData.load(folder + "expected.json").array ?? [] {
            guard let file = entry["file"]?.string, file.hasSuffix(".xml") else { continue }
            let bytes = try SharedData.bytes(folder + file)
            let errors: [String]
            do {
                errors = validator.validate(try FHIRXML.read(bytes)).errors.map(\.description)
            } catch {
                errors = [error.description]
            }
            let agrees = entry["valid"] == .bool(errors.isEmpty)
            #expect(agrees == (Self.differences[file] == nil), "\(file): \(errors.prefix(3))")
            count += 1
        }
        #expect(count > 20)
    }

    /// Reports only the first difference, since the resources are large.
    private func expectSame(_ actual: JSONValue, _ expected: JSONValue, _ file: String) {
        let (a, b) = (Array(actual.canonical.utf8), Array(expected.canonical.utf8))
        guard a != b else { return }
        let start = max(0, zip(a, b).prefix { $0 == $1 }.count - 40)
        let excerpts = [a, b].map { String(decoding: $0[start...].prefix(120), as: UTF8.self) }
        Issue.record("\(file): \(excerpts[0]) should be \(excerpts[1])")
    }

    /// The published pairs differ in `meta`, and in the white space and quotes of narratives.
    private func comparable(_ resource: JSONValue) -> JSONValue {
        func normalized(_ name: String, _ value: JSONValue) -> JSONValue {
            if name == "div", let text = value.string {
                return .string(
                    text.replacingOccurrences(of: "&quot;", with: "\"").filter { !$0.isWhitespace })
            }
            if let items = value.array { return .array(items.map { normalized(name, $0) }) }
            guard var object = value.object else { return value }
            object.mapValues(normalized)
            return .object(object)
        }
        var object = resource.object ?? JSONObject()
        object["meta"] = nil
        return normalized("", .object(object))
    }
}
