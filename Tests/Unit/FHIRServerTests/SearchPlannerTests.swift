import FHIRDatabase
import FHIRSearch
import FHIRServer
import HTTPTypes
import JSON
import Primitives
import RecordModel
import Testing

@Suite struct SearchPlannerTests {
    /// One a year from 1700. Every second one is final, and every third has the code `k`.
    private static func observations(_ range: Range<Int>) -> String {
        range.map { number in
            "Observation/o\(number) 'status':'\(number % 2 == 0 ? "final" : "amended")',"
                + "'code':{'coding':[{'code':'\(number % 3 == 0 ? "k" : "x")'}]},"
                + "'subject':{'reference':'Patient/p\(number / 3)'},'effectiveDateTime':'\(1700 + number)-05-01'"
        }.joined(separator: "\n")
    }

    private static func plan(_ query: String, _ fhir: FHIRClient) async throws -> String {
        let reply = try await fhir.get(query, ["Prefer": "explain"])
        return try #require(reply.headers[HTTPField.Name("X-Search-Plan")!], "\(reply.issue)")
    }

    @Test(arguments: [
        ("_sort=-date", "index-order"), ("_sort=date", "index-order"),
        ("_sort=status", "index-order"),
        ("status=final,amended&_sort=-date", "index-order"),
        ("date=lt1790&_sort=-date", "index-order"),
        ("subject=Patient/p1&_sort=-date", "sort"),
    ])
    func aSortedPageCostsTheSameBesideMoreResources(query: String, method: String) async throws {
        try await withIndexedFHIR({ $0.limits.search.probeRows = 8 }) { fhir in
            try await fhir.store(Self.observations(0..<240))
            let plan = try await Self.plan("Observation?_count=1&" + query, fhir)
            #expect(plan.contains("Observation:" + method))
            try await fhir.store(Self.observations(240..<360))
            #expect(try await Self.plan("Observation?_count=1&" + query, fhir) == plan)
        }
    }

    @Test func aLatePageNeedsNoMoreWorkThanTheFirst() async throws {
        try await withIndexedFHIR({
            ($0.limits.search.workMax, $0.limits.search.probeRows) = (250, 8)
        }) { fhir in
            try await fhir.store(Self.observations(0..<150))
            let expected = (0..<150).reversed().map { "o\($0)" }.joined(separator: " ")
            #expect(try await fhir.ids("Observation?date=ge1700&_sort=-date&_count=4") == expected)
        }
    }

    @Test(arguments: ["date", "-date"]) func aWalkSkipsOnlyWhatTheFilterExcludes(sort: String)
        async throws
    {
        try await withIndexedFHIR({ $0.limits.search.probeRows = 4 }) { fhir in
            try await fhir.store(Self.observations(0..<240))
            let query = "Observation?status=final&_count=2&_sort=" + sort
            #expect(try await Self.plan(query, fhir).contains("index-order"))
            let ids = (0..<120).map { "o\(sort == "date" ? 2 * $0 : 238 - 2 * $0)" }
            #expect(try await fhir.ids(query) == ids.joined(separator: " "))
        }
    }

    @Test func aCountOfTokensReadsNoEntries() async throws {
        try await withIndexedFHIR({ $0.limits.search.probeRows = 4 }) { fhir in
            try await fhir.store(Self.observations(0..<240))
            let query = "Observation?status=final&code=k&_summary=count"
            #expect(try await fhir.get(query).body["total"] == 40)
            let plan = try await Self.plan(query, fhir)
            #expect(
                plan.contains("Observation:intersection")
                    && plan.hasSuffix("entries=0, resources=0"), "\(plan)")
            // The lists alternate for longer than one call of the intersection runs.
            #expect(
                try await fhir.get("Observation?status=final&status=amended&_summary=count").body[
                    "total"] == 0)
            // The gap is long enough for a seek.
            let sparse = "Observation?status=final&subject=Patient/p0,Patient/p40,Patient/p79"
            #expect(try await fhir.ids(sparse) == "o0 o2 o120 o122 o238")
            #expect(try await fhir.ids(sparse + "&_sort=-_lastUpdated") == "o238 o122 o120 o2 o0")
        }
    }

    @Test func anEstimateSamplesEveryPartOfTheHistory() async throws {
        try await withIndexedFHIR({
            ($0.limits.search.estimateWorkMax, $0.limits.search.probeRows) = (3_000, 4)
        }) { fhir in
            try await fhir.store(Self.observations(0..<360))
            // `_content` reads each candidate, and only the first third has these dates.
            let query = "Observation?_content=patient&_summary=count&_total="
            for (filter, exact) in [("", 360), ("&_filter=not(date+ge+1820)", 120)] {
                let total = try await fhir.get(query + "estimate" + filter).body["total"]
                let text = String(decoding: total?.serialized() ?? [], as: UTF8.self)
                #expect(abs(try #require(Int(text)) - exact) * 10 <= exact, "\(text)")
            }
            #expect(try await Self.plan(query + "accurate", fhir).hasSuffix("resources=360"))
            #expect(try await !Self.plan(query + "estimate", fhir).hasSuffix("resources=360"))
            #expect(try await fhir.get(query + "estimate&subject=p1").body["total"] == 3)
            let entry =
                "{'request':{'method':'POST','url':'Patient'},'resource':{'resourceType':'Patient'}}"
            let entries = Array(repeating: entry, count: 400).joined(separator: ",")
            try await fhir.expect(
                "200 POST / {'resourceType':'Bundle','type':'transaction','entry':[\(entries)]}")
            #expect(
                try await fhir.get("Patient?name:missing=true&_total=estimate").body["total"] == 400
            )
        }
    }

    @Test func limitsEndAWalkAndALongConjunction() async throws {
        try await withIndexedFHIR({
            ($0.limits.search.workMax, $0.limits.search.probeRows) = (250, 8)
        }) { fhir in
            try await fhir.store(Self.observations(0..<80))
            #expect(
                try await fhir.get("Observation?code:missing=true&_sort=date").issue.code
                    == "too-costly")
            let filter = Array(repeating: "_id+eq+o1", count: 21).joined(separator: "+and+")
            #expect(
                try await fhir.get("Observation?_filter=" + filter).issue.diagnostics?.contains(
                    "20 parameters") == true)
        }
    }

    @Test func aResourceMayMatchByOneDateAndSortByAnother() async throws {
        try await withIndexedFHIR({ ($0.limits.search.probeRows, $0.validation) = (1, .off) }) {
            fhir in
            for number in 0..<80 {
                try await fhir.store(
                    "Goal/g\(number) 'target':[{'dueDate':'\(2000 + number)-01-01'}]")
            }
            try await fhir.store(
                "Goal/both 'target':[{'dueDate':'1990-01-01'},{'dueDate':'2090-01-01'}]")
            let query = "Goal?target-date=ge2000&_sort=target-date&_count=1"
            #expect(try await Self.plan(query, fhir).contains("Goal:index-order"))
            #expect(try await fhir.get(query).found == ["Goal/both"])
        }
    }

    @Test func anInvalidResourceWithTwoDatesIsOnSomePage() async throws {
        try await withIndexedFHIR({ ($0.limits.search.probeRows, $0.validation) = (1, .off) }) {
            fhir in
            try await fhir.store(Self.observations(0..<80))
            try await fhir.store(
                "Observation/both 'effectiveDateTime':'1600','effectiveInstant':'1750-01-01T00:00:00Z'"
            )
            #expect(
                try await fhir.ids("Observation?date=ge1700&_sort=date&_count=2").contains(
                    "o49 both o50"))
        }
    }

    @Test(arguments: ["", "&_sort=date"]) func offsetsAndLinksLeadToTheSamePages(sort: String)
        async throws
    {
        try await withIndexedFHIR { fhir in
            try await fhir.store(Self.observations(0..<7))
            let query = "Observation?_count=2" + sort
            let (first, second) = (
                try await fhir.get(query), try await fhir.get(query + "&_offset=2")
            )
            #expect(second.found == ["Observation/o2", "Observation/o3"])
            #expect(first.link("previous") == nil)
            #expect(try await fhir.get(#require(second.link("self"))).found == second.found)
            #expect(try await fhir.get(#require(second.link("first"))).found == first.found)
            #expect(try await fhir.get(query + "&_offset=6").body["total"] == nil)
            #expect(try await fhir.get(query + "&_offset=6&_total=accurate").body["total"] == 7)
            #expect(try await fhir.ids(query + "&_offset=7") == "")
            let uneven = try await fhir.get(query + "&_offset=1")
            #expect(
                try await fhir.get(#require(uneven.link("previous"))).found == ["Observation/o0"])
            // Links stay at the first page's revision, even if its last match is deleted.
            _ = try await fhir.delete("Observation/o3")
            let third = try await fhir.get(#require(second.link("next")))
            #expect(third.found == ["Observation/o4", "Observation/o5"])
            #expect(try await fhir.get(#require(third.link("previous"))).found == second.found)
            #expect(try await fhir.get(#require(third.link("self")) + "&_offset=1").status == 400)
        }
    }

    @Test(arguments: [
        "Patient?_offset=-1", "Patient?_offset=x", "Patient?_offset=200001",
        "Patient?_offset=\(Int.max)", "_history?_offset=2",
    ])
    func anUnusableOffsetIsRefused(query: String) async throws {
        try await withIndexedFHIR { fhir in
            let reply = try await fhir.get(query)
            #expect(reply.status == 400 && reply.issue.diagnostics?.contains("_offset") == true)
        }
    }

    @Test func aConfinedCallerLearnsNothingAboutOtherPatients() async throws {
        try await withAccess({ $0.limits.search.probeRows = 1 }) { admin, _ in
            #expect(try await Self.plan("Observation", admin).contains("Observation:"))
            #expect(try await admin.ada.get("Observation", ["Prefer": "explain"]).status == 403)
            #expect(try await admin.ada.ids("Observation?_sort=status&_count=1") == "a2 a1")
            // The place of a hidden resource among the caller's own would reveal its sort value.
            let next = try #require(
                try await admin.get("Observation?_sort=-_id&_count=1").link("next"))
            #expect(try await admin.ada.get(next).status == 410)
        }
    }
}
