import JSON
import NHSRecords
import Testing

/// Stored orders are verified against this form, so its bytes must never change.
@Suite struct CanonicalOrderTests {
    @Test(arguments: [("Medication/x", #"[["urn:a","a"],["urn:b",null]]"#), ("#x", "[]")])
    func theFormIsFixed(reference: String, names: String) throws {
        let order: String = """
            {"entry":[{"fullUrl":"urn:h","resource":{"resourceType":"MessageHeader"}},
            {"fullUrl":"urn:b","resource":{"resourceType":"Patient","meta":{}}},
            {"fullUrl":"urn:a","resource":{"resourceType":"MedicationRequest","id":"a",
            "subject":{"reference":"urn:b"},"medicationReference":{"reference":"\(reference)"},
            "dispenseRequest":{"quantity":{"value":1.50},"performer":{}}}},
            {"resource":{"resourceType":"Provenance"}}]}
            """
        let expected: String = """
            ["spine-eps-order-1",7,[{"dispenseRequest":{"quantity":{"value":1.5}},\
            "medicationReference":{"reference":"url:\(reference)"},\
            "resourceType":"MedicationRequest","subject":{"reference":"entry:1"}},\
            {"resourceType":"Patient"}],\(names)]
            """
        let signed = SignedOrder(try JSONParser.parse(Array(order.utf8)))
        let form: [UInt8] = try signed.canonicalForm(signedAt: 7)
        #expect(String(decoding: form, as: UTF8.self) == expected)
    }
}
