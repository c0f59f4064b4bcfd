import FHIRPath
import FHIRValidation
import Foundation
import JSON
import Testing

/// The requests in `Tests/Process/FHIR/cases`.
@Suite struct RequestCaseTests {
    let validator = ResourceValidator()

    private func bytes(_ name: String) throws -> [UInt8] {
        let tests = URL(filePath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
            .deletingLastPathComponent()
        return Array(try Data(contentsOf: tests.appending(path: "Process/FHIR/cases/" + name)))
    }

    private func load(_ name: String) throws -> JSONValue {
        try JSONParser.parse(bytes(name + ".json"))
    }

    @Test(arguments: [
        "date-day-first": "Patient.birthDate", "unknown-element": "Patient.dateOfBirth",
        "number-as-text": "Observation.value.ofType(Quantity).value",
        "object-for-array": "Patient.identifier", "unknown-code": "Patient.gender",
        "missing-element": "Observation.code", "two-of-a-choice": "Patient.deceased",
        "null": "Patient.birthDate", "period-backwards": "Patient.name[0].period",
    ])
    func invalidResources(name: String, location: String) throws {
        let result = validator.validate(try load(name))
        #expect(result.errors.map(\.location) == [location])
    }

    @Test(arguments: [
        "ward", "patient", "versioned-reference", "attachment-url", "bundle-in-bundle",
        "plus-in-criteria", "same-nhs-number", "patch-fhirpath",
    ])
    func validRequests(name: String) throws {
        let budget = ValidationBudget()
        let errors = validator.validate(try load(name), budget: budget).issues
            .filter { $0.severity == .error || $0.code == .processing }
        #expect(errors.isEmpty)
        #expect(budget.used < budget.limit / 100)
    }

    @Test func xmlEqualsJSON() throws {
        #expect(try FHIRXML.read(bytes("patient.xml")) == load("patient"))
    }

    @Test func patches() throws {
        let ben = try json(
            "{'resourceType':'Patient','active':false,'gender':'male','birthDate':'1951'}")
        #expect(try JSONPatch(load("patch")).applied(to: ben)["active"] == true)
        #expect(
            try FHIRPathPatch(load("patch-fhirpath")).applied(to: ben)["birthDate"] == "1951-02-11")
        let error = #expect(throws: PatchError.self) {
            try JSONPatch(load("patch-failing-test")).applied(to: ben)
        }
        #expect(error?.kind == .testFailed)
    }
}
