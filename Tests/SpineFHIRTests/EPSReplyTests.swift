import Testing

@testable import SpineFHIR

@Suite struct EPSReplyTests {
    @Test func onlyAnActiveItemIsToBeSupplied() {
        let items = ["active", "cancelled", "stopped", "completed"].map {
            ReleasedPrescription.Item(id: "a", request: ["status": FHIRJSON($0)])
        }
        #expect(items.map(\.isToBeSupplied) == [true, false, false, false])
    }

    @Test func aReceiptListsOnlyItsWarnings() {
        let issues: FHIRJSON = [
            ["severity": "information", "diagnostics": "Stored"],
            ["severity": "warning", "diagnostics": "Cancel it"],
        ]
        #expect(EPSReceipt(messageID: "m", response: ["issue": issues]).warnings == ["Cancel it"])
    }
}
