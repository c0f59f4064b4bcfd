import FHIRDatabase
import FHIRServer
import HTTPTypes
import JSON
import Primitives
import RecordModel
import Testing

/// Validation, references, patches and operations on the write path.
@Suite struct WriteRuleTests {
    private func parse(_ text: String) throws -> JSONValue {
        try json(text.replacing("'", with: "\""))
    }

    private func transaction(_ entries: String...) throws -> JSONValue {
        try parse(
            "{'resourceType':'Bundle','type':'transaction','entry':[\(entries.joined(separator: ","))]}"
        )
    }

    private let invalid =
        "{'resourceType':'Patient','id':'p','active':true,'birthDate':'31/01/1984'}"
    private let observation = "'resourceType':'Observation','status':'final','code':{'text':'x'}"

    @Test func anInvalidResourceIsRejectedWithItsPath() async throws {
        try await withIndexedFHIR { fhir in
            let reply = try await fhir.put("Patient/p", parse(invalid))
            #expect(
                reply.status == 422
                    && reply.body["issue"]?.array?.first?["expression"] == ["Patient.birthDate"])
            let bundle = try await fhir.post(
                "",
                transaction(
                    "{'resource':{'resourceType':'Patient'},'request':{'method':'POST','url':'Patient'}}",
                    "{'resource':\(invalid),'request':{'method':'PUT','url':'Patient/p'}}"))
            #expect(
                bundle.body["issue"]?.array?.first?["expression"] == [
                    "Bundle.entry[1].resource.birthDate"
                ])
            let checked = try await fhir.post("Patient/$validate", parse(invalid))
            #expect(
                checked.status == 200 && checked.body["issue"]?.array?.first?["severity"] == "error"
            )
            #expect(try await fhir.ids("Patient") == "")
        }
    }

    @Test(arguments: [ValidationMode.warn, .off]) func otherModesStoreItSearchably(
        mode: ValidationMode
    ) async throws {
        try await withIndexedFHIR({ $0.validation = mode }) { fhir in
            let reply = try await fhir.put(
                "Patient/p", parse(invalid), ["Prefer": "return=OperationOutcome"])
            #expect(reply.status == 201)
            #expect(
                reply.body["issue"]?.array?.map { $0["severity"] }.contains("warning")
                    == (mode == .warn))
            #expect(try await fhir.ids("Patient?active=true") == "p")
        }
    }

    @Test func aStoredProfileIsEnforcedFromItsNextUse() async throws {
        try await withIndexedFHIR { fhir in
            let patient = try parse(
                "{'resourceType':'Patient','meta':{'profile':['urn:p']},'active':true}")
            #expect(try await fhir.post("Patient", patient).status == 201)
            try await fhir.store(
                "StructureDefinition/p 'url':'urn:p','name':'P','status':'active','kind':'resource','abstract':false,'type':'Patient','baseDefinition':'http://hl7.org/fhir/StructureDefinition/Patient','derivation':'constraint','differential':{'element':[{'id':'Patient.gender','path':'Patient.gender','min':1}]}"
            )
            #expect(
                try await fhir.post("Patient", patient).issue.diagnostics?.contains("gender")
                    == true)
            #expect(
                try await fhir.get("Patient/new-1/$validate").body["issue"]?.array?.first?[
                    "severity"] == "error")
            _ = try await fhir.delete("StructureDefinition/p")
            #expect(try await fhir.post("Patient", patient).status == 201)
        }
    }

    @Test(arguments: [true, false]) func referentialIntegrity(isIndexed: Bool) async throws {
        var settings = FHIRServerSettings()
        settings.checksReferences = true
        try await withFHIR(settings) { fhir in
            if isIndexed { try await fhir.index() }
            let text =
                "{\(observation),'id':'o','note':[{'authorReference':{'reference':'Patient/p'},'text':'x'}]}"
            #expect(try await fhir.put("Observation/o", parse(text)).status == 422)
            try await fhir.store("Patient/p")
            // The target is deleted between the check and the write.
            let range = DeleteRangeRequest(range: .key(Bytes("Patient/p".utf8)))
            fhir.service.interfere { _ = try? $0.apply(TxnRequest(success: [.deleteRange(range)])) }
            #expect(try await fhir.put("Observation/o", parse(text)).status == 422)
            try await fhir.store("Patient/p")
            // A reference is written between the check and the deletion.
            let put = PutRequest(
                key: Bytes("Observation/o".utf8), value: try parse(text).serialized())
            fhir.service.interfere { _ = try? $0.apply(TxnRequest(success: [.put(put)])) }
            #expect(try await fhir.delete("Patient/p").status == 409)
            try await fhir.index()
            #expect(
                try await fhir.delete("Patient/p").issue.diagnostics?.contains("Observation/o")
                    == true)
            let both = try transaction(
                "{'request':{'method':'DELETE','url':'Patient/p'}}",
                "{'request':{'method':'DELETE','url':'Observation/o'}}")
            #expect(try await fhir.post("", both).status == 200)
        }
    }

    @Test func transactionsRewriteVersionsAndURLsButNotInnerBundles() async throws {
        try await withIndexedFHIR { fhir in
            let patient =
                "{'fullUrl':'https://s.example/Patient/ben','resource':{'resourceType':'Patient','meta':{'versionId':'2'}},'request':{'method':'POST','url':'Patient'}}"
            func referring(_ reference: String) -> String {
                "{'fullUrl':'https://s.example/Observation/1','resource':{\(observation),'subject':{'reference':'\(reference)'}},'request':{'method':'POST','url':'Observation'}}"
            }
            let inner =
                "[{'fullUrl':'https://s.example/Patient/ben','resource':{'resourceType':'Patient','link':[{'type':'refer','other':{'reference':'urn:uuid:5b0c1c52-7a53-4c0e-9d55-0a6f3d1e2b77'}}]}}]"
            let reply = try await fhir.post(
                "",
                transaction(
                    patient, referring("Patient/ben/_history/2"),
                    "{'resource':{'resourceType':'Media','status':'completed','content':{'url':'https://s.example/Patient/ben'}},'request':{'method':'POST','url':'Media'}}",
                    "{'resource':{'resourceType':'Bundle','type':'collection','entry':\(inner)},'request':{'method':'POST','url':'Bundle'}}"
                ))
            try #require(reply.status == 200, "\(reply.issue)")
            let version = try #require(
                try await fhir.get("Patient/new-1").body["meta"]?["versionId"]?.string)
            #expect(
                try await fhir.get("Observation/new-2").body["subject"]?["reference"]?.string
                    == "Patient/new-1/_history/\(version)")
            #expect(
                try await fhir.ids("Observation?subject=Patient/new-1/_history/\(version)")
                    == "new-2")
            #expect(try await fhir.get("Media/new-3").body["content"]?["url"] == "Patient/new-1")
            #expect(try await fhir.get("Bundle/new-4").body["entry"] == parse(inner))
            for reference in [
                "Patient/ben/_history/1", "urn:uuid:5b0c1c52-7a53-4c0e-9d55-0a6f3d1e2b77",
            ] {
                let refused = try await fhir.post("", transaction(patient, referring(reference)))
                #expect(
                    refused.status == 400 && refused.issue.diagnostics?.contains(reference) == true)
            }
        }
    }

    @Test func onlyResourceKeysAreWritten() async throws {
        try await withIndexedFHIR({ $0.validation = .off }) { fhir in
            let knowledge = try parse("{'resourceType':'MedicationKnowledge','id':'a'}")
            #expect(try await fhir.put("Medication%E2%84%AAnowledge/a", knowledge).status == 404)
            for id in ["_history", "", "$meta"] {
                let patient = try parse("{'resourceType':'Patient','id':'\(id)'}")
                #expect(try await fhir.put("Patient?identifier=none", patient).status == 400)
            }
            #expect(try await fhir.ids("?_type=Patient,MedicationKnowledge") == "")
        }
    }

    @Test func aTransactionKeepsCanonicalNamesAndAWriteTakesElements() async throws {
        try await withIndexedFHIR { fhir in
            let url = "https://s.example/CodeSystem/c"
            let system =
                "{'fullUrl':'\(url)','resource':{'resourceType':'CodeSystem','url':'\(url)','status':'active','content':'not-present'},'request':{'method':'POST','url':'CodeSystem'}}"
            let user =
                "{'resource':{'resourceType':'Patient','extension':[{'url':'urn:e','valueUri':'\(url)'}]},'request':{'method':'POST','url':'Patient'}}"
            #expect(try await fhir.post("", transaction(system, user)).status == 200)
            #expect(
                try await fhir.get("Patient/new-2").body["extension"]?.array?.first?["valueUri"]
                    == .string(url))
            let reply = try await fhir.post("Patient?_elements=gender", patient(gender: "male"))
            #expect(
                reply.status == 201 && reply.body["gender"] == "male" && reply.body["name"] == nil)
        }
    }

    @Test func anUnescapedPlusInCriteriaCreatesOnce() async throws {
        try await withIndexedFHIR { fhir in
            let resource = try parse(
                "{\(observation),'identifier':[{'system':'urn:l','value':'1+2'}]}")
            for status in [201, 200] {
                #expect(
                    try await fhir.post(
                        "Observation", resource, ["If-None-Exist": "identifier=urn:l|1+2"]
                    ).status == status)
            }
        }
    }

    @Test func patchesAndTheirHistory() async throws {
        try await withIndexedFHIR { fhir in
            func patch(_ path: String, _ text: String, _ headers: [String: String] = [:])
                async throws -> Int
            {
                let type = [
                    "Content-Type": text.hasPrefix("[")
                        ? "application/json-patch+json" : "application/fhir+json"
                ]
                return try await fhir.send(
                    .patch, path, headers.merging(type) { a, _ in a },
                    bytes: parse(text).serialized()
                ).status
            }
            _ = try await fhir.post("Patient", parse("{'resourceType':'Patient','active':false}"))
            let activate = "[{'op':'replace','path':'/active','value':true}]"
            #expect(try await patch("Patient/new-1", activate, ["If-Match": "W/\"99\""]) == 412)
            #expect(
                try await patch("Patient/new-1", "[{'op':'test','path':'/active','value':true}]")
                    == 409)
            #expect(
                try await patch("Patient/new-1", "[{'op':'replace','path':'/id','value':'x'}]")
                    == 422)
            #expect(
                try await patch("Patient/new-1", "[{'op':'add','path':'/gender','value':'x'}]")
                    == 422)
            #expect(try await patch("Patient/none", activate) == 404)
            #expect(try await patch("Patient?active=true", activate) == 404)
            #expect(try await patch("Patient?active=false", activate) == 200)
            let parameters =
                "{'resourceType':'Parameters','parameter':[{'name':'operation','part':[{'name':'type','valueCode':'add'},{'name':'path','valueString':'Patient'},{'name':'name','valueString':'gender'},{'name':'value','valueCode':'male'}]}]}"
            // [{"op":"remove","path":"/active"}]
            let binary =
                "{'resourceType':'Binary','contentType':'application/json-patch+json','data':'W3sib3AiOiJyZW1vdmUiLCJwYXRoIjoiL2FjdGl2ZSJ9XQ=='}"
            for body in [parameters, binary] {
                #expect(
                    try await fhir.post(
                        "",
                        transaction(
                            "{'resource':\(body),'request':{'method':'PATCH','url':'Patient/new-1'}}"
                        )
                    ).status == 200)
            }
            #expect(try await fhir.ids("Patient?gender=male&active:missing=true") == "new-1")
            let methods = try await fhir.get("Patient/new-1/_history").entries.map {
                $0["request"]?["method"]?.string
            }
            #expect(methods == ["PATCH", "PATCH", "PATCH", "POST"])
        }
    }

    @Test func historiesOfTypesAndTheSystem() async throws {
        try await withIndexedFHIR({ $0.limits.historyChangesMax = 7 }) { fhir in
            // The index takes the first two seconds, and each write one more.
            try await fhir.store(
                "Patient/a\nPatient/b\nGroup/g 'type':'person','actual':true\nPatient/a 'active':true"
            )
            _ = try await fhir.delete("Patient/b")
            #expect(try await fhir.ids("_history?_count=2") == "outcome a g b a")
            #expect(try await fhir.ids("Patient/_history") == "outcome a b a")
            #expect(try await fhir.ids("_history?_since=2024-03-01T00:00:05Z") == "outcome a g")
            #expect(try await fhir.ids("_history?_at=2024-03-01T00:00:05Z") == "g b a")
            #expect(try await fhir.ids("Patient/_history?_at=2024-03-01T00:00:08Z") == "outcome a")
            #expect(try await fhir.ids("Patient/a/_history?_at=2024-03-01T00:00:04Z") == "a")
            #expect(try await fhir.ids("Patient/a/_history?_since=2099-01-01T00:00:00Z") == "")
            #expect(try await fhir.ids("_history?_since=soon") == "400")
        }
    }

    @Test func labelsAndTerminology() async throws {
        try await withIndexedFHIR { fhir in
            try await fhir.store("Patient/a")
            let tag = try parse(
                "{'resourceType':'Parameters','parameter':[{'name':'meta','valueMeta':{'tag':[{'system':'urn:t','code':'x'}]}}]}"
            )
            for _ in 0..<2 {
                #expect(try await fhir.post("Patient/a/$meta-add", tag).status == 200)
            }
            #expect(try await fhir.get("Patient/a/_history").entries.count == 2)
            #expect(
                try await fhir.get("$meta").body["parameter"]?.array?.first?["valueMeta"]
                    == tag["parameter"]?.array?.first?["valueMeta"])
            _ = try await fhir.post("Patient/a/$meta-delete", tag)
            #expect(try await fhir.ids("Patient?_tag=x") == "")
            #expect(try await fhir.get("Patient/a/$meta-add").status == 405)
            let url = "url=http://hl7.org/fhir/ValueSet/name-use"
            #expect(try await fhir.get("ValueSet/$expand?" + url).body["expansion"]?["total"] == 7)
            #expect(
                try await fhir.get(
                    "ValueSet/$validate-code?\(url)&system=http://hl7.org/fhir/name-use&code=no"
                ).body["parameter"]?.array?.first?["valueBoolean"] == false)
            #expect(
                try await fhir.get(
                    "CodeSystem/$lookup?system=http://hl7.org/fhir/name-use&code=old"
                ).status == 200)
            #expect(try await fhir.get("ValueSet/$expand?url=urn:none").status == 404)
        }
    }

    @Test func theCapabilityStatementIsValid() async throws {
        try await withIndexedFHIR { fhir in
            let outcome = try await fhir.post(
                "CapabilityStatement/$validate", fhir.get("metadata").body)
            #expect(outcome.body["issue"]?.array?.filter { $0["severity"] == "error" } == [])
        }
    }
}
