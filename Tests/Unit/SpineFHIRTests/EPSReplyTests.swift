import Foundation
import NIOHTTP1
import Testing

@testable import SpineFHIR

@Suite struct EPSReplyTests {
    @Test func onlyAnActiveItemIsToBeSupplied() {
        let items = ["active", "cancelled", "stopped", "completed"].map {
            ReleasedPrescription.Item(id: "a", request: ["status": FHIRJSON($0)])
        }
        #expect(items.map(\.isToBeSupplied) == [true, false, false, false])
    }

    /// Release 0.3.0 lists only outcomes, and leaves out an empty `entry`.
    @Test func failuresAreReadWithAndWithoutTheirOrders() {
        let outcome: FHIRJSON = [
            "resource": ["resourceType": "OperationOutcome", "issue": [["code": "invalid"]]]
        ]
        let item: FHIRJSON = [
            "resourceType": "MedicationRequest", "groupIdentifier": ["value": "A"],
        ]
        let order: FHIRJSON = [
            "resource": ["resourceType": "Bundle", "entry": [["resource": item]]]
        ]
        let bundles: [FHIRJSON] = [[:], ["entry": []], ["entry": [outcome, outcome, order]]]
        let ids = bundles.map { FailedPrescription.all(in: $0).map { $0.id ?? "?" }.joined() }
        #expect(ids == ["", "", "?A"])
    }

    @Test func warningHeadersAreSplitAndUnquoted() {
        let headers: HTTPHeaders = ["Warning": #"299 - "a, \"b\"", 299 - "c""#, "warning": "d"]
        let warnings = Response(status: 200, headers: headers, body: .null).warnings
        #expect(warnings == [#"a, "b""#, "c", "d"])
    }

    @Test func onlyASignedInfoWithAKnownAlgorithmIsSigned() {
        let info = "<SignedInfo></SignedInfo>"
        let accepted = [(info, "RS1"), (info, "none"), ("challenge", "RS1")].map {
            text, algorithm -> Bool in
            let values = [
                "digest": Data(text.utf8).base64EncodedString(), "timestamp": "2026",
                "algorithm": algorithm,
            ]
            let parameters = values.map { name, value -> FHIRJSON in
                ["name": FHIRJSON(name), "valueString": FHIRJSON(value)]
            }
            return (try? PreparedOrder(["parameter": FHIRJSON(parameters)])) != nil
        }
        #expect(accepted == [true, false, false])
    }

    @Test func aReceiptListsOnlyItsWarnings() {
        let issues: FHIRJSON = [
            ["severity": "information", "diagnostics": "Stored"],
            ["severity": "warning", "diagnostics": "Cancel it"],
        ]
        #expect(EPSReceipt(messageID: "m", response: ["issue": issues]).warnings == ["Cancel it"])
    }
}
