import FHIRCore
import HTTPTypes
import JSON
import RecordModel
import Testing

/// A read without parameters sends the stored text. `_format=json` makes the server parse and serialise it.
@Suite struct StoredTextTests {
    private static let start = #"{"resourceType":"Patient","id":"p""#

    @Test(arguments: [
        start + "}", start + #","meta":{}}"#, start + #","meta":{"tag":[{"code":"a"}]},"x":1.0}"#,
        start + #","active":true,"meta":{"source":"s"}}"#, start + #","meta":[]}"#,
        start + #","meta":{"lastUpdated":"old","versionId":"old"}}"#,
        start + #","name":[{"text":"Zoë \"Z\"\n","meta":{},"id":"q"}]}"#,
        start + #","text":"\u00e9\/"}"#, start + #", "active": true}"#, start + #","id":"p"}"#,
        start + #","link":[{"other":{"reference":"Patient/p/_history/this-revision"}}]}"#,
        start + #","a":{"b":1,"b":2}}"#, start + #","a":01}"#, start + "}x", start,
        #"{"id":"p","active":false,"resourceType":"Patient"}"#, #"{"resourceType":"Patient"}"#,
        #"{"resourceType":"Patient","id":["p"]}"#, #"{"resourceType":"Patient","id":[p]}"#,
        #"{"resourceType":"Basic","id":"p"}"#, #"{"resourceType":"Patient","id":"q"}"#,
    ])
    func aReadEqualsTheParsedOne(value: String) async throws {
        try await withFHIR { fhir in
            _ = try await fhir.put("Patient/p", patient("p"))
            let put = PutRequest(key: Array("Patient/p".utf8), value: Array(value.utf8))
            try fhir.service.apply(TxnRequest(success: [.put(put)]))
            for path in ["Patient/p", "Patient/p/_history/2", "Patient/p/_history/3"] {
                let (direct, parsed) = (
                    try await fhir.get(path), try await fhir.get(path + "?_format=json")
                )
                #expect(direct.status == parsed.status && direct.text == parsed.text, "\(path)")
                #expect(direct.etag == parsed.etag)
                #expect(direct.headers[.contentType] == parsed.headers[.contentType])
            }
        }
    }
}
