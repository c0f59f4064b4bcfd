import FHIRDatabase
import FHIRSearch
import FHIRServer
import HTTPTypes
import JSON
import NHSRecords
import NHSRecords
import Primitives
import RecordModel
import RecordStore
import Testing

@Suite struct IndexLifecycleTests {
    private static func observations(
        _ range: Range<Int>, patient: String = "a", status: String = "final"
    ) -> String {
        range.map {
            "Observation/o\($0) 'status':'\(status)','code':{'text':'x'},'subject':{'reference':'Patient/\(patient)'}"
        }
        .joined(separator: "\n")
    }

    @Test func aSearchThatNeedsTheIndexSaysSoUntilItIsBuilt() async throws {
        var settings = FHIRServerSettings()
        settings.limits.search.unindexedMax = 3
        try await withFHIR(settings) { fhir in
            try await fhir.store(Self.observations(0..<5))
            let before = try await fhir.get("Observation/o1").etag
            #expect(
                try await fhir.get("Observation?patient=a").issue.diagnostics?.contains(
                    "0 records so far") == true)
            try await fhir.index(steps: 2, recordsMax: 2)
            let early = try await fhir.get("Observation?patient=a")
            #expect(
                early.status == 503 && early.issue.diagnostics?.contains("2 records so far") == true
            )
            #expect(try await fhir.ids("Observation?_count=2") == "503")
            #expect(try await fhir.ids("Observation?_id=o3") == "o3")
            #expect(
                try await fhir.get("$reindex").body["parameter"]?.array?.first?["valueCode"]
                    == "in-progress")
            // Writes on both sides of the cursor.
            try await fhir.store(
                Self.observations(0..<1, patient: "b") + "\n"
                    + Self.observations(4..<5, patient: "b"))
            try await fhir.index(recordsMax: 2)
            #expect(try await fhir.ids("Observation?patient=a") == "o1 o2 o3")
            #expect(try await fhir.ids("Observation?patient=b") == "o0 o4")
            #expect(try await fhir.get("Observation/o1").etag == before)
            // A repeated pass leaves the index usable.
            #expect(try await fhir.send(.post, "$reindex").status == 202)
            #expect(try await fhir.ids("Observation?patient=b") == "o0 o4")
        }
    }

    @Test func viewsShareAMemoOnlyUntilTheNextEntry() async throws {
        try await withIndexedFHIR { fhir in
            let policy = ViewPolicy(.caller(nil, nil), holds: .read(isOptimistic: false) { nil })
            let first = try SearchView(fhir.service.reader(), policy: policy, terms: .nhs)
            #expect(try first.holdReads == nil && first.findAll("Basic", []).isEmpty)
            #expect(try SearchView(fhir.service.reader(), earlier: first.memo).memo === first.memo)
            let unindexed = PutRequest(
                key: Bytes("Basic/b".utf8), value: Bytes(#"{"resourceType":"Basic"}"#.utf8))
            let marker = PutRequest(key: RecoveryHold.marker, value: [])
            try fhir.service.apply(TxnRequest(success: [.put(unindexed), .put(marker)]))
            let later = try SearchView(
                fhir.service.reader(), policy: policy, terms: .nhs, earlier: first.memo)
            #expect(later.holdReads != nil)
            #expect(try later.findAll("Basic", []).map(\.name) == ["Basic/b"])
        }
    }

    @Test func pagesKeepTheirRevisionWhileRecordsChange() async throws {
        try await withIndexedFHIR { fhir in
            try await fhir.store(Self.observations(0..<6))
            for sort in ["", "&_sort=_id"] {
                let first = try await fhir.get("Observation?status=final&_count=2" + sort)
                try await fhir.store(
                    Self.observations(0..<1) + "\n" + Self.observations(3..<4, status: "amended")
                        + "\n" + Self.observations(6..<7))
                _ = try await fhir.delete("Observation/o4")
                #expect(try await fhir.ids(#require(first.link("next"))) == "o2 o3 o4 o5")
                #expect(
                    try await fhir.get(
                        #require(first.link("next")).replacing("final", with: "amended")
                    ).status == 400)
                _ = try await fhir.delete("Observation/o6")
                try await fhir.store(Self.observations(0..<6))
            }
        }
    }

    @Test func aPostedParameterWorksAtOnceAndIsThenIndexed() async throws {
        try await withIndexedFHIR({ $0.limits.search.workMax = 400 }) { fhir in
            try await fhir.store(Self.observations(0..<1))
            let definition =
                "SearchParameter/s 'url':'urn:s','name':'Label','status':'active','description':'d','code':'label','base':['Observation'],'type':'string','expression':"
            try await fhir.store(definition + "'Observation.code.text'")
            #expect(try await fhir.ids("Observation?label=x") == "o0")
            try await fhir.store(Self.observations(1..<40))
            #expect(try await fhir.get("Observation?label=y").issue.code == "too-costly")
            try await fhir.index()
            #expect(try await fhir.ids("Observation?label=y") == "")
            let statement = try await fhir.get("metadata").text
            #expect(statement.contains(Array("\"label\"".utf8)))
            // Another expression must not be answered from the old terms.
            try await fhir.store(definition + "'Observation.status'")
            #expect(try await fhir.get("Observation?label=fin&_count=2").found.count == 2)
            var broken = try #require(try await fhir.get("SearchParameter/s").body.object)
            for expression in ["Observation.(", "Observation.code.txt", "Patient.name"] {
                broken["expression"] = .string(expression)
                let reply = try await fhir.put("SearchParameter/s", .object(broken))
                #expect(reply.status == 422, "\(expression)")
            }
            _ = try await fhir.delete("SearchParameter/s")
            #expect(
                try await fhir.get("Observation?label=x", ["Prefer": "handling=strict"]).status
                    == 400)
        }
    }

    @Test func onePatientsSearchCostsTheSameBesideOthers() async throws {
        try await withIndexedFHIR { fhir in
            func work() throws -> Int {
                var limits = SearchLimits()
                limits.probeRows = 16
                let view = try SearchView(fhir.service.reader(), limits: limits)
                var search = Search(view, types: ["Observation"])
                _ = try (search.add("status", "final"), search.add("subject", "Patient/a"))
                #expect(try search.page(from: nil, count: 20, bytesMax: .max).matches.count == 3)
                return view.work
            }
            try await fhir.store(
                Self.observations(0..<3) + "\n" + Self.observations(3..<30, patient: "b"))
            let few = try work()
            try await fhir.store(Self.observations(30..<200, patient: "b"))
            #expect(try work() == few)
        }
    }

    @Test func costlySearchesAreCutOrRefused() async throws {
        try await withIndexedFHIR({
            ($0.limits.search.workMax, $0.limits.search.candidatesMax, $0.limits.search.probeRows) =
                (200, 10, 4)
        }) { fhir in
            try await fhir.store(
                Self.observations(0..<1, status: "amended") + "\n" + Self.observations(1..<30)
                    + "\n" + Self.observations(30..<31, status: "amended"))
            #expect(try await fhir.get("Observation?_content=amended").link("next") != nil)
            for query in ["_content=amended", "status:not=final"] {
                #expect(try await fhir.ids("Observation?" + query) == "o0 o30")
            }
            for query in ["_sort=subject", "code:text=y"] {
                #expect(
                    try await fhir.get("Observation?" + query).issue.code == "too-costly",
                    "\(query)")
            }
        }
    }

    @Test func aChainedConditionSeesANewTarget() async throws {
        try await withIndexedFHIR { fhir in
            try await fhir.store(Self.observations(0..<1))
            let put = PutRequest(
                key: Bytes("Patient/a".utf8),
                value: patient("a", identifier: ("urn:n", "1")).serialized())
            try await fhir.store("Patient/b 'identifier':[{'value':'1'}]")
            fhir.service.interfere { _ = try? $0.apply(TxnRequest(success: [.put(put)])) }
            let existing = try await fhir.get("Observation/o0").body.with(
                "subject", ["reference": "Patient/b"])
            #expect(
                try await fhir.post(
                    "Observation", existing, ["If-None-Exist": "patient.identifier=1"]
                ).status == 200)
        }
    }

    @Test func damageAndCustomParametersAreNotLostWhileIndexing() async throws {
        var settings = FHIRServerSettings()
        settings.limits.search.unindexedMax = 2
        try await withFHIR(settings) { fhir in
            try await fhir.store(
                Self.observations(0..<3)
                    + "\nSearchParameter/s 'url':'urn:s','name':'Label','status':'active','description':'d','code':'label','base':['Observation'],'type':'string','expression':'Observation.code.text'"
            )
            #expect(try await fhir.ids("Observation?label=y") == "503")
            #expect(try await fhir.ids("Observation?lable=y") == "400")
            #expect(try await fhir.ids("Observation?shoe-size=y") == "400")
            #expect(
                try await fhir.ids("Observation?shoe-size=y", ["Prefer": "handling=lenient"])
                    == "503")
            try fhir.service.apply(
                TxnRequest(success: [
                    .put(
                        PutRequest(
                            key: Bytes("Patient/p".utf8), value: Bytes("{".utf8), checksum: 1))
                ]))
            try await fhir.index()
            try await fhir.expect(rules: "Patient?active=true -> outcome\nPatient?_id=p -> 500")
        }
    }

    @Test func aConditionalCreateSeesAWriteThatOvertakesIt() async throws {
        try await withIndexedFHIR { fhir in
            let text =
                #"{"resourceType":"Observation","id":"o","status":"final","code":{"text":"x"},"subject":{"reference":"Patient/a"}}"#
            fhir.service.interfere {
                _ = try? $0.apply(
                    TxnRequest(success: [
                        .put(PutRequest(key: Bytes("Observation/o".utf8), value: Bytes(text.utf8)))
                    ]))
            }
            let reply = try await fhir.post(
                "Observation", json(text), ["If-None-Exist": "patient=a"])
            #expect(reply.status == 200 && reply.body["id"] == "o")
            #expect(try await fhir.post("Observation?patient=a", json(text)).status == 200)
            #expect(
                try await fhir.post(
                    "Observation?patient=b", json(text.replacing("Patient/a", with: "Patient/b"))
                ).status == 201)
        }
    }
}
