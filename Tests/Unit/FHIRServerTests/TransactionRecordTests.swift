import Primitives
import RecordModel
import Testing

@Suite struct TransactionRecordTests {
    /// An entry is prepared once if the transaction has no fullUrl, and again after its references are resolved otherwise.
    @Test func anUpdateStoresTheSameRecordAloneAndInAnyTransaction() async throws {
        let patient: String = """
            {'id':'p','resourceType':'Patient','meta':{'versionId':'7','tag':[{'code':'t'}]},'gender':'male',\
            'identifier':[{'system':'urn:a','value':'1'}],'name':[{'family':'Ash'}],'birthDate':'1970-01-01'}
            """
        let plain: String = bundleText("transaction", "PUT Patient/p \(patient)")
        let named: String = plain.replacing(
            "{'request'",
            with: "{'fullUrl':'urn:uuid:0f1e2d3c-0000-4000-8000-000000000001','request'")
        try await withFHIR { fhir in
            var records: [RecordModel.Record] = []
            for request in [
                "201 PUT Patient/p \(patient)", "200 POST / \(plain)", "200 POST / \(named)",
            ] {
                try await fhir.expect(request)
                let stored: RecordModel.Record? = try await fhir.service.record(
                    Bytes("Patient/p".utf8), at: nil)
                records.append(try #require(stored))
                try await fhir.expect("204 DELETE Patient/p")
            }
            for record in records.dropFirst() {
                #expect(record.value == records[0].value && record.terms == records[0].terms)
            }
        }
    }
}
