import FHIRServer
import JSON
import Primitives
import RecordModel
import Testing

/// Writes that would lose a part of a record, or file it under the wrong patient.
@Suite struct DamagingWriteTests {
    private static let labelled =
        "Patient/p 'birthDate':'1980','meta':{'security':[{'code':'R'}],'tag':[{'code':'t'}]}"

    private static func labels(_ fhir: FHIRClient) async throws -> [String] {
        let meta = try await fhir.get("Patient/p").body["meta"]
        return ["security", "tag"].flatMap { meta?[$0]?.array ?? [] }.compactMap {
            $0["code"]?.string
        }
    }

    private static func bundle(_ type: String, _ entries: String...) -> String {
        "POST / {'resourceType':'Bundle','type':'\(type)','entry':[\(entries.joined(separator: ","))]}"
    }

    private static func post(_ type: String, _ members: String, _ request: String = "") -> String {
        "{'request':{'method':'POST','url':'\(type)'\(request)},'resource':{'resourceType':'\(type)'\(members)}}"
    }

    private static let observation = post("Observation", ",'subject':{'reference':'Patient/0'}")

    @Test(arguments: ["_elements=name", "_summary=true", "_summary=text"])
    func aPartOfAResourceCannotReplaceIt(shape: String) async throws {
        try await withFHIR { fhir in
            try await fhir.store(Self.labelled)
            let part = try await fhir.get("Patient/p?" + shape).body
            for reply in [
                try await fhir.put("Patient/p", part), try await fhir.post("Patient", part),
                try await fhir.put("Patient?_id=p", part),
            ] {
                #expect(reply.status == 422)
                #expect(reply.issue.diagnostics?.contains("SUBSETTED") == true)
            }
            #expect(try await fhir.ids("_history") == "p")
            // A write's response can be a subset too, and a patch does not store the tag.
            try await fhir.expect(
                "200 PATCH Patient/p?\(shape) [{'op':'add','path':'/active','value':true}]")
            #expect(try await Self.labels(fhir) == ["R", "t"])
        }
    }

    @Test func aSubsetThatAnEarlierReleaseStoredCanBeRepaired() async throws {
        try await withFHIR { fhir in
            let stored =
                #"{"resourceType":"Patient","id":"p","meta":{"tag":[{"code":"SUBSETTED"}]},"link":[{"other":{"reference":"urn:uuid:1"}}]}"#
            try fhir.service.apply(
                TxnRequest(success: [
                    .put(PutRequest(key: Bytes("Patient/p".utf8), value: Bytes(stored.utf8)))
                ]))
            try await fhir.expect(
                """
                200 PATCH Patient/p [{'op':'add','path':'/active','value':true}]
                200 POST Patient/p/$meta-add {'resourceType':'Parameters','parameter':[{'name':'meta','valueMeta':{'security':[{'code':'R'}]}}]}
                200 PUT Patient/p {'resourceType':'Patient','id':'p'}
                """)
            #expect(try await Self.labels(fhir) == ["R"])
        }
    }

    @Test(arguments: [
        ("", ["R", "t"]), (",'meta':{'profile':['urn:p']}", ["R", "t"]),
        (",'meta':{'tag':[{'code':'u'}]}", ["R", "t", "u"]),
        (",'meta':{'versionId':'2'}", ["R", "t"]),
    ])
    func anUpdateWithoutIfMatchKeepsTheLabels(meta: String, expected: [String]) async throws {
        let resource = "{'resourceType':'Patient','id':'p'\(meta)}"
        for request in [
            "PUT Patient/p \(resource)", "PUT Patient?_id=p \(resource)",
            "POST / " + bundleText("batch", "PUT Patient/p \(resource)"),
            "POST / " + bundleText("transaction", "PUT Patient/p \(resource)"),
        ] {
            try await withFHIR { fhir in
                try await fhir.store(Self.labelled)
                try await fhir.expect("200 " + request)
                #expect(try await Self.labels(fhir) == expected, "\(request)")
                #expect(try await fhir.get("Patient/p").body["birthDate"] == nil)
            }
        }
    }

    @Test func aLabelThatIsAddedDuringAnUpdateIsKept() async throws {
        try await withFHIR { fhir in
            try await fhir.store("Patient/p")
            let value = #"{"resourceType":"Patient","id":"p","meta":{"security":[{"code":"R"}]}}"#
            fhir.service.interfere { service in
                let put = PutRequest(key: Bytes("Patient/p".utf8), value: Bytes(value.utf8))
                _ = try? service.apply(TxnRequest(success: [.put(put)]))
            }
            let reply = try await fhir.put("Patient/p", patient("p"))
            #expect(reply.body["meta"]?["security"] == [["code": "R"]])
            #expect(try await Self.labels(fhir) == ["R"])
        }
    }

    @Test func concurrentUpdatesOfOneResourceAllSucceed() async throws {
        try await withFHIR { fhir in
            try await fhir.store(Self.labelled)
            try await withThrowingTaskGroup(of: Int.self) { group in
                for _ in 0..<40 {
                    group.addTask { try await fhir.put("Patient/p", patient("p")).status }
                }
                for try await status in group { #expect(status == 200) }
            }
            #expect(try await Self.labels(fhir) == ["R", "t"])
        }
    }

    @Test func aReferenceByASentIDReachesTheCreatedResource() async throws {
        try await withFHIR { fhir in
            try await fhir.store("Patient/0\nPatient/known 'identifier':[{'value':'k'}]")
            try await fhir.expect(
                """
                200 \(Self.bundle("transaction", Self.observation, Self.post("Patient", ",'id':'0'")))
                200 \(Self.bundle("transaction", Self.post("Patient", ",'id':'0'", ",'ifNoneExist':'identifier=k'"), Self.observation))
                """)
            #expect(try await fhir.ids("Observation?subject=Patient/0") == "")
            #expect(try await fhir.ids("Observation?subject=Patient/new-2") == "new-1")
            #expect(try await fhir.ids("Observation?subject=Patient/known") == "new-4")
        }
    }

    @Test func aReferenceThatCouldMeanTwoResourcesIsRejected() async throws {
        try await withFHIR { fhir in
            try await fhir.store("Patient/0")
            let new = Self.post("Patient", ",'id':'0'")
            let update =
                "{'request':{'method':'PUT','url':'Patient/0'},'resource':{'resourceType':'Patient','id':'0'}}"
            let copy = Self.post("Patient", ",'id':'0','meta':{'versionId':'2'}")
            try await fhir.expect(
                """
                400 \(Self.bundle("transaction", new, new, Self.observation))
                400 \(Self.bundle("transaction", new, update, Self.observation))
                400 \(Self.bundle("transaction", copy, Self.observation))
                200 \(Self.bundle("transaction", new, new))
                """)
            let batch = try await fhir.run(Self.bundle("batch", new, Self.observation))
            #expect(
                batch.entries.map { $0["response"]?["status"] } == [
                    "201 Created", "400 Bad Request",
                ])
            #expect(try await fhir.ids("Observation") == "")
        }
    }

    @Test func aCopyStillRefersToItsOriginal() async throws {
        try await withFHIR { fhir in
            let copy = ",'id':'5','priorPrescription':{'reference':'MedicationRequest/5'}"
            try await fhir.expect(
                "200 " + Self.bundle("transaction", Self.post("MedicationRequest", copy)))
            let stored = try await fhir.get("MedicationRequest/new-1").body
            #expect(stored["priorPrescription"]?["reference"] == "MedicationRequest/5")
        }
    }

    @Test func criteriaReachTheEntryThatTheyName() async throws {
        try await withFHIR { fhir in
            try await fhir.store("Patient/0\nObservation/old 'subject':{'reference':'Patient/0'}")
            let update =
                "{'request':{'method':'PUT','url':'Observation?subject=Patient/0'},"
                + "'resource':{'resourceType':'Observation','subject':{'reference':'Patient/0'}}}"
            try await fhir.expect(
                "200 " + Self.bundle("transaction", update, Self.post("Patient", ",'id':'0'")))
            #expect(try await fhir.ids("Observation?subject=Patient/0") == "old")
            #expect(try await fhir.ids("Observation?subject=Patient/new-1") == "new-2")
        }
    }

    @Test func linksAreStoredInTheFormThatEveryMemberFinds() async throws {
        try await withFHIR { fhir in
            try await fhir.store(
                """
                Patient/p 'identifier':[{'value':'k'}]
                DocumentReference/d 'subject':{'reference':'Patient?identifier=k'},'author':[{'reference':'\(FHIRClient.base)/Practitioner/gp'}],'content':[{'attachment':{'url':'\(FHIRClient.base)/Binary/b'}}]
                Bundle/signed 'signature':{'who':{'reference':'urn:uuid:1'}}
                """)
            let stored = try await fhir.get("DocumentReference/d").body
            #expect(stored["subject"] == ["reference": "Patient/p"])
            #expect(stored["author"] == [["reference": "Practitioner/gp"]])
            #expect(stored["content"] == [["attachment": ["url": "Binary/b"]]])
            try await fhir.expect(
                """
                412 POST Observation {'resourceType':'Observation','subject':{'reference':'Patient?identifier=x'}}
                400 POST Observation {'resourceType':'Observation','subject':{'reference':'urn:uuid:1'}}
                400 POST / \(bundleText("transaction", "DELETE Patient/p", "POST Observation {'resourceType':'Observation','subject':{'reference':'Patient?identifier=k'}}"))
                """)
        }
    }

    @Test func aConditionalWriteChecksTheVersionOfItsMatch() async throws {
        try await withFHIR { fhir in
            try await fhir.store("Patient/p\nPatient/p")
            try await fhir.expect(
                """
                412 PUT Patient?_id=p If-Match:W/"2" {'resourceType':'Patient'}
                412 DELETE Patient?_id=p If-Match:W/"2"
                200 PUT Patient?_id=p If-Match:W/"3" {'resourceType':'Patient'}
                204 DELETE Patient?_id=p If-Match:W/"4"
                """)
        }
    }

    @Test func aConditionalDeleteChecksItsVersion() async throws {
        try await withFHIR { fhir in
            try await fhir.store("Patient/p\nPatient/p")
            func delete(_ id: String, _ tag: String) -> String {
                Self.bundle(
                    "transaction",
                    "{'request':{'method':'DELETE','url':'Patient?_id=\(id)','ifMatch':\(tag)}}")
            }
            try await fhir.expect(
                """
                412 \(delete("p", #"'W/\"2\"'"#))
                412 \(delete("none", #"'W/\"2\"'"#))
                412 DELETE Patient?_id=none If-Match:W/"2"
                400 \(delete("p", "2"))
                200 GET Patient/p
                200 \(delete("p", #"'W/\"3\"'"#))
                410 GET Patient/p
                """)
        }
    }
}
