import Foundation
import Testing

@testable import SpineFHIR

@Suite struct ExceptionTests {
    private func list(_ body: FHIRJSON) throws -> ExceptionList {
        try ExceptionList(Response(status: 200, body: body))
    }

    @Test func anUnknownKindDecodes() throws {
        let entry: FHIRJSON = ["prescriptionId": "A", "kind": "recalled", "batch": 7]
        let found = try list(["exceptions": [entry], "complete": true])
        #expect(found.exceptions.map(\.kind.rawValue) == ["recalled"] && found.warnings.isEmpty)
    }

    @Test func anIncompleteListIsNotAnEmptyOne() throws {
        let found = try list(["exceptions": [], "complete": false])
        #expect(!found.isComplete && found.warnings.count == 1)
        #expect(throws: FHIRError.self) { try list(["exceptions": []]) }
        #expect(throws: FHIRError.self) { try list(["exceptions": [[:]], "complete": true]) }
    }

    @Test func aStoredFreeIsNotRepeatedAsARelease() throws {
        let agent = EPSAgent(odsCode: "FA001", name: "A", userID: "1", roleProfileID: "2")
        let free = EPSMessage.free("A", from: "FA001", reason: "Closed")
        #expect(try EPSMessage(free.body).destination == .free)
        #expect(try EPSMessage(EPSMessage.release("A", by: agent).body).destination == .release)
    }

    @Test func aPrescriptionOfAnEarlierReleaseDecodesAsRoutine() throws {
        let text = """
            {"id": "A", "items": [], "repeats": 0, "supplyDays": 28, "patient":
            {"nhsNumber": "1", "family": "B", "given": [], "birthDate": "2000-01-01", "gender": "male"}}
            """
        var prescription = try JSONDecoder().decode(Prescription.self, from: Data(text.utf8))
        #expect(!prescription.isUrgent)
        prescription.isUrgent = true
        #expect(try FHIRJSON(encoding: prescription).decode(as: Prescription.self).isUrgent)
    }

    @Test func anEventOfAnotherTypeIsRefused() {
        let event: FHIRJSON = ["id": "1", "type": "pds-record-change-2", "subject": "9990000026"]
        #expect(throws: FHIRError.self) { try PrescriptionExceptionEvent(parsing: event.bytes) }
    }
}
