import FHIRSearch
import JSON
import RecordModel
import Testing

/// Records that key-value clients wrote into keyspace `fhir`, now or under an earlier release.
@Suite struct ForeignRecordTests {
    /// Stores a value with the index terms of a patient `p` named Chalmers.
    private static func store(_ value: String, at key: String, _ fhir: FHIRClient) throws {
        let terms = RecordTerms.of(
            try #require(patient("p").object), type: "Patient", id: "p", level: .five)
        let put = PutRequest(key: Array(key.utf8), value: Array(value.utf8), terms: terms)
        try fhir.service.apply(TxnRequest(success: [.put(put)]))
    }

    @Test(arguments: [
        "junk", "", "[]", "{}", #"{"resourceType":"Basic","id":"p"}"#,
        #"{"resourceType":"Patient","id":"other"}"#,
    ])
    func aValueThatIsNotTheResourceCountsAsADeletion(value: String) async throws {
        try await withFHIR { fhir in
            _ = try await fhir.put("Patient/p", patient("p"))
            try Self.store(value, at: "Patient/p", fhir)
            let read = try await fhir.get("Patient/p")
            #expect(read.status == 410)
            #expect(try await fhir.get("Patient/p/_history/3").status == 410)
            #expect(try await fhir.get("Patient/p/_history/2").status == 200)
            for query in ["", "?_id=p", "?family=chalmers"] {
                let search = try await fhir.get("Patient\(query)")
                #expect(search.status == 200 && search.found.isEmpty, "\(query)")
            }
            let ifMatch = ["If-Match": try #require(read.etag)]
            #expect(try await fhir.put("Patient/p", patient("p"), ifMatch).status == 200)
            #expect(try await fhir.get("Patient?family=chalmers").found == ["Patient/p"])
            let history = try await fhir.get("Patient/p/_history").entries
            #expect(history.map { $0["request"]?["method"]?.string } == ["PUT", "DELETE", "PUT"])
            #expect(history.map { $0["response"]?["outcome"] != nil } == [false, true, false])
            try Self.store(value, at: "Patient/p", fhir)
            #expect(try await fhir.delete("Patient/p").status == 204)
        }
    }

    @Test func aDamagedVersionIsReplacedOnlyByAnUpdateThatSetsItsLabels() async throws {
        try await withFHIR { fhir in
            let stored = #"{"resourceType":"Patient","id":"p","meta":{"security":[{"code":"R"}]}}"#
            let damaged = PutRequest(
                key: Array("Patient/p".utf8), value: Array(stored.utf8), checksum: 1)
            try fhir.service.apply(TxnRequest(success: [.put(damaged)]))
            let body: String = stored.replacing("\"", with: "'")
            try await fhir.expect(
                """
                409 PUT Patient/p \(body)
                409 PUT Patient/p If-Match:"2" {'resourceType':'Patient','id':'p'}
                200 PUT Patient/p If-Match:"2" \(body)
                """)
        }
    }

    @Test func termsThatTheContentDoesNotHaveMatchNothing() async throws {
        try await withFHIR { fhir in
            let chalmers = String(decoding: patient().serialized(), as: UTF8.self)
            for key in ["a", "Patient/", "Patient/p/x", "Patient/a_b", "Basic/p", "patient/p"] {
                try Self.store(chalmers, at: key, fhir)
            }
            try Self.store(chalmers.replacing("Chalmers", with: "Jones"), at: "Patient/j", fhir)
            #expect(try await fhir.get("Patient/j").body["id"]?.string == "j")
            let written = fhir.service.executed
            #expect(try await fhir.delete("Patient?family=chalmers").status == 204)
            #expect(fhir.service.executed == written)
            let ifNoneExist = ["If-None-Exist": "family=chalmers"]
            #expect(try await fhir.post("Patient", patient(), ifNoneExist).status == 201)
            #expect(try await fhir.post("Patient", patient(), ifNoneExist).status == 200)
            #expect(try await fhir.get("Patient?family=chalmers").found == ["Patient/new-1"])
            #expect(
                try await fhir.get("Patient?family=chalmers&_count=1").found == ["Patient/new-1"])
        }
    }
}
