import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore
import Testing

/// The store's table of parameter numbers must agree with the extractor, or records would keep their rows.
@Suite struct TermCoverTests {
    /// As a restore finds them.
    private func uncovered(_ list: PackedRows, by entry: [Bytes], _ cover: TermCover) throws
        -> [IndexTerm]
    {
        var packed = PackedRows()
        for term in entry { term.withUnsafeBytes { packed.append(field: $0) } }
        return try packed.bytes.withUnsafeBytes { raw in
            var (offset, terms) = (0, [PackedRows.Raw]())
            while offset < raw.count { terms.append(try PackedRows.field(in: raw, at: &offset)) }
            return try list.bytes.withUnsafeBytes { try cover.uncovered(listed: $0, by: terms) }
        }
    }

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
            var list = PackedRows()
            for term in terms { _ = cover.claim(of: term, listingIn: &list) }
            let entry: [Bytes] = index.terms(record).terms ?? []
            for missing in 0...entry.count {
                let rest: [Bytes] = entry.indices.filter { $0 != missing }.map { entry[$0] }
                #expect(
                    try uncovered(list, by: rest, cover) == cover.uncovered(terms, by: rest),
                    "\(type) without term \(missing)")
            }
        }
        #expect(covered > 146 + 2 * 112)
    }
}
