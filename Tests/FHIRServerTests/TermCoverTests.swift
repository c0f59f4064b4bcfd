import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore
import Testing

/// The store's table of parameter numbers must agree with the extractor, or records would keep their rows.
@Suite struct TermCoverTests {
    @Test func theEntryOfEveryTypeCoversItsRecordTerms() throws {
        let index = Reindexing.index(restoring: [])
        let identifier = #"{"system":"urn:local","value":"A1"}"#
        var covered = 0
        for type in ResourceType.all {
            let key = Bytes("\(type)/a".utf8)
            let text = """
                {"resourceType":"\(type)","id":"a","identifier":[\(identifier)],"gender":"female",
                "birthDate":"1970-06-01","name":[{"family":"Okafor","given":["Ada"]}]}
                """
            let value = Bytes(text.utf8)
            let terms = try SearchTerms.terms(of: JSONParser.parse(value), type: type, id: "a").map
            {
                IndexTerm(name: $0.name, value: $0.value)
            }
            let record = Record(
                key: key, value: value, createRevision: Revision(2), modRevision: Revision(2),
                version: 1,
                timestamp: .zero)
            let cover = try #require(TermCover(key: key, in: .fhir))
            #expect(terms.allSatisfy { cover.claim(of: $0) != .row }, "\(type)")
            #expect(cover.uncovered(terms, by: index.terms(record).terms).isEmpty, "\(type)")
            covered += terms.count
        }
        #expect(covered > 146 + 2 * 112)
    }
}
