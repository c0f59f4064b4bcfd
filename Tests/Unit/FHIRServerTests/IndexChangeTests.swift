import FHIRDatabase
import FHIRSearch
import FHIRServer
import HTTPTypes
import JSON
import Primitives
import RecordModel
import RecordStore
import Testing

/// Unindexed parameters, and passes over some types.
@Suite struct IndexChangeTests {
    private static func setting(_ type: String, _ code: String, off: Bool = true) -> String {
        "PUT SearchParameter/\(code) {'resourceType':'SearchParameter','id':'\(code)','status':'active','code':'\(code)',"
            + "'base':['\(type)'],'extension':[{'url':'urn:spine:unindexed','valueBoolean':\(off)}]}"
    }

    private static func matches(_ query: [String], _ view: SearchView) throws -> [Bytes] {
        var search = Search(view, types: [query[0]])
        _ = try search.add(query[1], query[2])
        return try search.page(from: nil, count: 99, bytesMax: .max).matches.map(\.record.key)
    }

    /// - Returns: the outcomes that occurred.
    private static func compareWithScan(_ reader: RecordReader) throws -> Set<String> {
        let (view, plain) = (try SearchView(reader), try SearchView(reader))
        plain.ignoreIndex()
        var outcomes: Set<String> = []
        for query in [
            ["Patient", "gender", "male"], ["Observation", "status", "final"],
            ["Observation", "state", "final"],
        ] {
            let expected = try plain.allowingUnindexed { try matches(query, plain) }
            do {
                let found = try matches(query, view)
                #expect(found == expected, "\(query)")
            } catch let error as SearchError {
                outcomes.insert("\(error.kind)")
            }
        }
        guard view.indexState?.cursor == nil else { return outcomes }
        let pending = try reader.unindexedKeys(limit: .max)
        var rows = 0
        for key in try reader.keys(in: .everything, limit: .max) where !pending.contains(key) {
            let stored = try reader.derivedTerms(of: key)
            let derived = try view.definition?.terms(of: view.resource(key)?.tree, key: key).terms
            #expect(stored == derived)
            rows += stored?.count ?? 0
        }
        let postings = try reader.postings(in: TermRange(lower: [0], upper: [0xFF]))
        while try postings.next() != nil { rows -= 1 }
        #expect(rows == 0)
        return outcomes.union(["complete"])
    }

    @Test(arguments: 1...2 as ClosedRange<UInt64>) func changesDuringAPassLoseNothing(seed: UInt64)
        async throws
    {
        try await withIndexedFHIR({ $0.validation = .off }) { fhir in
            var chance = IndexOracleTests.Chance(
                generator: SeededGenerator(seed: seed), observations: 8)
            var outcomes: Set<String> = []
            for _ in 0..<100 {
                let isOff = chance.below(2) == 0
                let changes: [String] = [
                    Self.setting("Patient", "gender", off: isOff),
                    Self.setting("Observation", "status", off: isOff),
                    "PUT SearchParameter/s {'resourceType':'SearchParameter','id':'s','status':'\(isOff ? "retired" : "active")',"
                        + "'code':'state','base':['Observation'],'type':'token','expression':'Observation.status'}",
                ]
                let change = chance.below(25) == 0 ? "POST $reindex" : changes[chance.below(3)]
                #expect(try await fhir.run(change).status / 100 == 2)
                try await fhir.store(chance.resource())
                try await fhir.index(steps: chance.below(6), recordsMax: 3)
                outcomes.formUnion(try Self.compareWithScan(fhir.service.reader()))
            }
            #expect(outcomes == ["unindexed", "indexing", "complete"])
        }
    }

    @Test func theServersOwnRecordsNeedNoStepOfTheIndexer() async throws {
        try await withIndexedFHIR { fhir in
            try await fhir.store("Patient/a")
            #expect(try await fhir.send(.get, "$export", ["Prefer": "respond-async"]).status == 202)
            let reader = try fhir.service.reader()
            #expect(try !reader.keys(in: .prefix(Bytes("$export/".utf8)), limit: 1).isEmpty)
            #expect(try reader.unindexedKeys(limit: 9) == [])
        }
    }

    @Test func aPassSendsOnlyTheEntriesThatChange() async throws {
        try await withIndexedFHIR({ $0.validation = .off }) { fhir in
            try await fhir.store("Device/d\nPatient/a 'gender':'male'\nPatient/b\nTask/t")
            try await fhir.expect("201 " + Self.setting("Patient", "gender"))
            try await fhir.index(steps: 1)
            let next = try Reindexing.nextCommand(SearchView(fhir.service.reader()))
            var sent: [Bool] = []
            if case .step(_, let entries, _)? = next { sent = entries.map { $0.revision > .none } }
            #expect(sent == [true, false])
        }
    }

    @Test func aScopeWithAnUnindexedFilterStillConfinesReads() async throws {
        try await withAccess({ $0.validation = .off }) { admin, _ in
            let setting = Self.setting("Patient", "gender")
            try await admin.store("Patient/m 'gender':'male'\nPatient/f 'gender':'female'")
            try await admin.with("system/SearchParameter.cruds").expect("403 " + setting)
            try await admin.expect("201 " + setting)
            try await admin.index()
            try await admin.with("system/Patient.rs?gender=male").expect(
                "200 GET Patient/m\n404 GET Patient/f\n400 GET Patient")
        }
    }
}
