import FHIRCore
import HTTPTypes
import JSON
import NIOCore
import RecordModel
import Testing

/// A read without parameters sends the stored text. `_format=json` makes the server parse and serialise it.
/// A search sends stored text too, unless it is an entry of a batch.
@Suite struct StoredTextTests {
    private static let start = #"{"resourceType":"Patient","id":"p""#

    static let values: [String] = [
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
    ]

    @Test(arguments: values)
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

    @Test(arguments: values)
    func aSearchEqualsTheParsedOne(value: String) async throws {
        try await withFHIR { fhir in
            try await fhir.store(
                """
                Patient/z 'active':true
                Observation/o 'status':'final','subject':{'reference':'Patient/p'}
                """)
            let put = PutRequest(key: Array("Patient/p".utf8), value: Array(value.utf8))
            try fhir.service.apply(TxnRequest(success: [.put(put)]))
            try await fhir.index()
            let queries: [String] = [
                "Patient", "Patient?_id=p", "Patient?_id=none", "Patient?_summary=true",
                "Patient?_elements=active", "Patient?_revinclude=Observation:subject",
                "Observation?_include=Observation:subject",
            ]
            for query in queries { try await Self.compareWithBatch(query, fhir) }
        }
    }

    @Test func aSearchMasksASubscription() async throws {
        try await withFHIR { fhir in
            let value: String =
                #"{"resourceType":"Subscription","id":"s","status":"off","channel":{"header":["Key: secret"]}}"#
            let put = PutRequest(key: Array("Subscription/s".utf8), value: Array(value.utf8))
            try fhir.service.apply(TxnRequest(success: [.put(put)]))
            try await fhir.index()
            let text: String = Self.comparable(try await fhir.get("Subscription").text)
            #expect(text.contains("Key: ********") && !text.contains("secret"), "\(text)")
            try await Self.compareWithBatch("Subscription", fhir)
        }
    }

    @Test func theFormOfASearchCanChooseAnotherLayout() async throws {
        try await withIndexedFHIR { fhir in
            try await fhir.store("Patient/p 'active':true")
            let form: String = "application/x-www-form-urlencoded"
            let pretty: FHIRReply = try await fhir.send(
                .post, "Patient/_search", ["Content-Type": form], bytes: Array("_pretty=true".utf8))
            #expect(pretty.found == ["Patient/p"])
            #expect(pretty.text == pretty.body.serialized(.pretty))
            let xml: DirectClient.Response = try await fhir.client.executeRequest(
                uri: "/fhir/Patient/_search", method: .post, headers: [.contentType: form],
                body: ByteBuffer(string: "_format=xml"))
            #expect(String(buffer: xml.body).contains("<Patient"))
        }
    }

    private static func compareWithBatch(_ query: String, _ fhir: FHIRClient) async throws {
        let direct: FHIRReply = try await fhir.get(query)
        let request: JSONValue = ["method": "GET", "url": .string(query)]
        let batch: FHIRReply = try await fhir.post(
            "", ["resourceType": "Bundle", "type": "batch", "entry": [["request": request]]])
        let entry: JSONValue = try #require(batch.entries.first)
        let status: String = entry["response"]?["status"]?.string ?? ""
        #expect(status.hasPrefix(String(direct.status)), "\(query)")
        guard direct.status == 200 else { return }
        let parsed: [UInt8] = entry["resource"]?.serialized() ?? []
        #expect(comparable(direct.text) == comparable(parsed), "\(query)")
    }

    /// Returns the text without the random names of OperationOutcomes.
    private static func comparable(_ text: [UInt8]) -> String {
        String(decoding: text, as: UTF8.self).replacing(#/urn:uuid:[0-9a-f\-]+/#, with: "")
    }
}
