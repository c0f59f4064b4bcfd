import FHIRDatabase
import FHIRServer
import HTTPTypes
import JSON
import RecordModel
import Testing

@Suite struct ExportTests {
    private static let clinic = """
        Patient/a 'gender':'female','birthDate':'1970-01-01'
        Patient/b 'gender':'male'
        Patient/c
        Organization/org 'name':'Trust'
        Observation/oa 'status':'final','code':{'text':'x'},'subject':{'reference':'Patient/a'},'valueString':'v'
        Observation/ob 'status':'amended','code':{'text':'x'},'subject':{'reference':'Patient/b'}
        Observation/oc 'status':'preliminary','code':{'text':'x'},'subject':{'reference':'Patient/c'}
        Observation/on 'status':'final','code':{'text':'x'}
        Group/g 'type':'person','actual':true,'member':[{'entity':{'reference':'Patient/a'}},\
        {'entity':{'reference':'Patient/b'}},{'entity':{'reference':'Patient/c'},'inactive':true}]
        """

    private static func patients(_ references: String...) -> JSONValue {
        let parameters = references.map { reference -> JSONValue in
            ["name": "patient", "valueReference": ["reference": .string(reference)]]
        }
        return ["resourceType": "Parameters", "parameter": .array(parameters)]
    }

    @Test func theManifestListsFilesOfResourcesAsTheyAreRead() async throws {
        try await withFHIR { fhir in
            #expect(try await fhir.exported("$export") == "")
            try await fhir.store(Self.clinic)
            let status = try await fhir.kickOff("$export?_type=Patient,Group,Basic")
            let manifest = try await fhir.get(status)
            #expect(manifest.headers[.contentType]?.hasPrefix("application/json") == true)
            #expect(manifest.headers[.expires]?.hasPrefix("Sat, 02 Mar 2024") == true)
            #expect(
                manifest.body["request"]
                    == "http://localhost/fhir/$export?_type=Patient,Group,Basic")
            #expect(manifest.body["requiresAccessToken"] == false)
            #expect(
                manifest.body["error"]?.array?.isEmpty == true && manifest.body["deleted"] == nil)
            #expect(
                manifest.body["output"]?.array?.compactMap { $0["type"]?.string } == [
                    "Group", "Patient",
                ])
            var read: [JSONValue] = []
            for path in ["Group/g", "Patient/a", "Patient/b", "Patient/c"] {
                read.append(try await fhir.get(path).body)
            }
            #expect(try await fhir.lines(status) == read)
        }
    }

    @Test(arguments: [false, true])
    func levelsAndFiltersSelectResources(isIndexed: Bool) async throws {
        try await withFHIR { fhir in
            try await fhir.store(Self.clinic)
            if isIndexed { try await fhir.index() }
            let filter = "$export?_type=Observation&_typeFilter=Observation%3F"
            for (path, expected) in [
                ("$export?_outputFormat=application/fhir+ndjson", "a b c g oa ob oc on org"),
                ("Patient/$export", "a b c g oa ob oc"),
                ("Group/g/$export", "a b g oa ob"),
                ("Group/g/$export?_typeFilter=Patient%3Fgender=male", "b g oa ob"),
                (filter + "status=final,amended", "oa ob on"),
                (filter + "status=amended,Observation%3Fpatient=c", "ob oc"),
                (filter + "status=final%26patient.gender=female", "oa"),
            ] {
                #expect(try await fhir.exported(path) == expected, "\(path)")
            }
            #expect(
                try await fhir.exported("Patient/$export", Self.patients("Patient/c")) == "c g oc")
            let absolute = Self.patients(FHIRClient.base + "/Patient/b")
            #expect(try await fhir.exported("Group/g/$export", absolute) == "b g ob")
            #expect(try await fhir.fileURLs(fhir.kickOff(filter + "status=cancelled")).isEmpty)
        }
    }

    @Test func elementsKeepsTheListedAndTheMandatoryOnes() async throws {
        try await withFHIR { fhir in
            try await fhir.store(Self.clinic)
            let lines = try await fhir.lines(
                fhir.kickOff("$export?_type=Patient,Observation&_elements=Patient.gender,subject"))
            func names(_ id: JSONValue) -> [String]? {
                lines.first { $0["id"] == id }?.object?.members.map(\.name)
            }
            #expect(names("a") == ["resourceType", "id", "meta", "gender"])
            #expect(names("oa") == ["resourceType", "id", "meta", "status", "code", "subject"])
            #expect(lines.allSatisfy { $0["meta"]?["tag"]?.array?.first?["code"] == "SUBSETTED" })
        }
    }

    @Test func sinceContinuesFromAnEarlierTransactionTime() async throws {
        try await withFHIR({ $0.exportChunkWorkMax = 30 }) { fhir in
            try await fhir.store(Self.clinic)
            let first = try await fhir.get(fhir.kickOff("$export"))
            let query = "$export?_since=" + (try #require(first.body["transactionTime"]?.string))
            #expect(try await fhir.exported(query) == "")
            for path in ["Observation/oa", "Observation/oc", "Organization/org", "Patient/b"] {
                _ = try await fhir.delete(path)
            }
            try await fhir.store("Patient/b\nPatient/d\nPatient/d 'active':true")
            let (all, group) = (
                try await fhir.kickOff(query), try await fhir.kickOff("Group/g/" + query)
            )
            _ = try await fhir.delete("Patient/d")
            func deleted(_ status: String) async throws -> [String] {
                try await fhir.lines(status, "deleted").compactMap {
                    let request = $0["entry"]?.array?.first?["request"]
                    #expect($0["type"] == "transaction" && request?["method"] == "DELETE")
                    return request?["url"]?.string
                }
            }
            #expect(try await fhir.lines(all).compactMap { $0["id"]?.string } == ["b", "d"])
            #expect(
                try await deleted(all) == ["Observation/oa", "Observation/oc", "Organization/org"])
            #expect(try await fhir.lines(group).compactMap { $0["id"]?.string } == ["b"])
            #expect(try await deleted(group) == ["Observation/oa"])
        }
    }

    @Test func badRequestsNameTheCause() async throws {
        try await withFHIR { fhir in
            try await fhir.store(Self.clinic)
            #expect(
                try await fhir.get("$export").issue.diagnostics?.contains("respond-async") == true)
            for (path, status, cause) in [
                ("$export?_outputFormat=text/csv", 400, "_outputFormat"),
                ("$export?_since=yesterday", 400, "_since"),
                ("$export?_type=Patients", 400, "Patients"),
                ("$export?includeAssociatedData=x", 400, "includeAssociatedData"),
                ("$export?_elements=Patient.status", 400, "Patient.status"),
                ("$export?_typeFilter=Patient", 400, "_typeFilter"),
                ("$export?_typeFilter=Patient%3F_sort=name", 400, "_sort"),
                ("$export?_typeFilter=Basic%3Fcreated=soon", 400, "created"),
                ("$export?_type=Group&_typeFilter=Patient%3Fname=x", 400, "not an exported type"),
                ("$export?patient=Patient/a", 400, "patient"),
                ("Patient/$export?_type=ValueSet", 400, "record"),
                ("Patient/$export?patient=Group/g", 400, "Patient/123"),
                ("Patient/$export?patient=Patient/z", 400, "Patient/z"),
                ("Group/g/$export?patient=Patient/c", 400, "member"),
                ("Group/h/$export", 404, "Group/h"),
                ("Observation/$export", 404, "$export"),
                ("$export-poll-status?_jobId=x", 404, "No such export"),
            ] {
                let reply = try await fhir.get(path, FHIRClient.respondAsync)
                #expect(reply.status == status, "\(path)")
                #expect(reply.issue.diagnostics?.contains(cause) == true, "\(path): \(reply.issue)")
            }
        }
    }

    @Test func jobsAreLimitedAndEndByCancellationOrExpiry() async throws {
        try await withFHIR({ ($0.exportsMax, $0.exportSeconds) = (2, 20) }) { fhir in
            try await fhir.store("Patient/a")
            let (first, second) = (
                try await fhir.kickOff("$export"), try await fhir.kickOff("$export")
            )
            #expect(try await fhir.get("$export", FHIRClient.respondAsync).status == 429)
            let file = try #require(try await fhir.fileURLs(first).first)
            #expect(try await fhir.get(file.replacing("Patient", with: "Group")).status == 404)
            #expect(try await fhir.delete(first).status == 202)
            for url in [first, file] { #expect(try await fhir.get(url).status == 404) }
            #expect(try await fhir.delete(first).status == 404)
            #expect(try await fhir.get(second).status == 200)
            // Each write takes a second.
            for _ in 0..<20 { try await fhir.store("Patient/a") }
            #expect(try await fhir.get(second).status == 404)
            #expect(try await fhir.exported("$export") == "a")
            let jobs = try await fhir.service.range(
                RangeRequest(range: .prefix(Array("$export/".utf8))))
            #expect(jobs.count == 1)
        }
    }

    @Test func erasedHistoryIsAnError() async throws {
        try await withFHIR { fhir in
            try await fhir.store(Self.clinic)
            let status = try await fhir.kickOff("$export")
            let file = try #require(try await fhir.fileURLs(status).first)
            try await fhir.store(Self.clinic)
            try fhir.service.apply(.retention(.set(.revisions(2), erasesHistory: true)), nil)
            try fhir.service.apply(.retention(.release(name: Array("fhir-export".utf8))), nil)
            for url in [status, file, "$export?_since=2020-01-01T00:00:00Z"] {
                let reply = try await fhir.get(url, FHIRClient.respondAsync)
                #expect(
                    reply.status == 410 && reply.issue.diagnostics?.contains("retained") == true)
            }
            #expect(try await fhir.delete(status).status == 202)
        }
    }

    @Test func theCapabilityStatementListsOnlyTheKickOff() async throws {
        try await withFHIR { fhir in
            let rest = try await fhir.get("metadata").body["rest"]?.array?.first
            let names = rest?["operation"]?.array?.compactMap { $0["name"]?.string }
            #expect(names?.filter { $0.hasPrefix("export") } == ["export"])
        }
    }
}
