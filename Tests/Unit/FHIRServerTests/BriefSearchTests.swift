import FHIRCore
import FHIRDatabase
import FHIRSearch
import Testing

@testable import FHIRServer

@Suite struct BriefSearchTests {
    @Test(arguments: [
        ("patient code _sort _count", true), ("subject date", true), ("code", false),
        ("patient code:in", false), ("patient performer.name", false), ("patient _filter", false),
        ("patient _include", false), ("patient _total", false), ("patient _page", false),
    ])
    func onlyAPlainSearchOfARecordStartsOnItsEventLoop(names: String, isBrief: Bool) {
        let query: [QueryItem] = names.split(separator: " ").map {
            QueryItem(name: String($0), value: "a")
        }
        var request = FHIRRequest(method: .get, route: .type("Observation"), query: query, base: "")
        #expect(request.isPlainSearchOfRecord == isBrief)
        request.query.append(QueryItem(name: "code", value: String(repeating: "a", count: 1_024)))
        #expect(!request.isPlainSearchOfRecord)
    }
}
