import FHIRCore
import FHIRDatabase
import FHIRSearch
import FHIRServer
import Primitives
import RecordModel
import RecordStore
import Testing

extension IndexOracleTests {
    /// A restored index is searched before it is verified, so its terms can be any bytes.
    @Test(arguments: 1...2 as ClosedRange<UInt64>) func forgedTermsNeverTrap(seed: UInt64)
        async throws
    {
        try await withIndexedFHIR({ $0.validation = .off }) { fhir in
            var chance = Chance(generator: SeededGenerator(seed: seed))
            for _ in 0..<40 { try await fhir.store(chance.resource()) }
            let reader = try fhir.service.reader()
            var entries: [DerivedCommand.Entry] = []
            for record in try reader.range(RangeRequest(range: .everything)).records {
                guard let terms = try reader.derivedTerms(of: record.key) else { continue }
                // The true terms stay, so that each search still has its matches.
                let all = Set(terms + terms.flatMap { Self.forgeries(of: $0, &chance) })
                let sorted: [Bytes] = all.sorted { $0.lexicographicallyPrecedes($1) }
                entries.append(
                    .init(
                        revision: record.modRevision,
                        terms: DerivedTerms(key: record.key, terms: sorted)))
            }
            let pass = try #require(try reader.derivedState()).pass
            _ = try await fhir.service.submit(.step(pass: pass, entries: entries, advance: nil))
            var limits = SearchLimits()
            (limits.workMax, limits.probeRows) = (1 << 40, 4)
            let keys: [(type: String, code: String)] =
                ["date", "code", "value-quantity", "value-string"].map { ("Observation", $0) }
                + ["family", "phonetic", "gender"].map { ("Patient", $0) }
            for round in 0..<84 {
                let (type, code) = keys[round % keys.count]
                let view = try SearchView(fhir.service.reader(), limits: limits)
                if chance.below(2) == 0 { view.preferIndexOrder() }
                var search = Search(view, types: [type])
                let items: [(String, String)] = (0..<chance.below(3)).map { _ in
                    chance.item(of: type)
                }
                for (name, value) in items + [("_sort", (round % 2 == 0 ? "" : "-") + code)] {
                    try #require(try search.add(name, value))
                }
                let first = try search.page(from: nil, count: 3, bytesMax: .max)
                let second = try search.page(from: first.next, count: 50, bytesMax: .max)
                #expect((first.matches + second.matches).allSatisfy { $0.key.type == type })
                #expect(!items.isEmpty || first.matches.count == 3)
            }
        }
    }

    /// Cut short, with extreme values, too long, and with another tag.
    private static func forgeries(of term: Bytes, _ chance: inout Chance) -> [Bytes] {
        let head = Bytes(term.prefix(3))
        let filler: UInt8 = [0, 0x7F, 0xFF, 0xFF][chance.below(4)]
        let filling = Bytes(repeating: filler, count: [1, 8, 16, 16, 300][chance.below(5)])
        let retagged: Bytes =
            Bytes(term.prefix(2)) + [UInt8(chance.below(18))] + Bytes(term.dropFirst(3))
        return [
            Bytes(term.prefix(2)), Bytes(term.prefix(1 + chance.below(term.count))), head + filling,
            retagged,
        ]
    }

    /// Each spells a word so that its letters are not in the stored text, or only in another case.
    @Test func textIsFoundHoweverItIsSpelt() async throws {
        let spellings: [String] = [
            "glucose", "GLUCOSE", "Blood\\nGlucose", "gl\\u0075cose", "glücose", "glu\u{AD}cose",
        ]
        try await withIndexedFHIR({ $0.validation = .off }) { fhir in
            let members: [String] =
                (spellings + ["other", "gluco"]).map { "'code':{'text':'\($0)'}" }
                + ["'text':{'div':'<div>gl&#117;cose</div>'}", "'code':{'text':'none'}"]
            for (number, member) in members.enumerated() {
                let id = number == members.count - 1 ? "glucose" : "o\(number)"
                let text = "{'resourceType':'Observation',\(member)}".replacing("'", with: "\"")
                let put = PutRequest(key: Bytes("Observation/\(id)".utf8), value: Bytes(text.utf8))
                try fhir.service.apply(TxnRequest(success: [.put(put)]))
            }
            try await fhir.index()
            let cases: [(name: String, value: String, count: Int)] = [
                ("code:text", "glucose", 6), ("code:text", "Blood glu,oth", 2),
                ("code:text", "glucose,ot", 7), ("_text", "glucose", 1), ("_content", "glucose", 8),
                ("_content", "NOT glucose", 2), ("_content", "other OR NOT glu", 1),
                ("_content", "NOT blood glucose", 7),
            ]
            let reader = try fhir.service.reader()
            for (name, value, count) in cases {
                let (indexed, plain) = (try SearchView(reader), try SearchView(reader))
                plain.ignoreIndex()
                let found = try Self.run("Observation", [(name, value)], indexed, pageSize: 4)
                #expect(try Self.run("Observation", [(name, value)], plain, pageSize: 99) == found)
                #expect(found.count == count, "\(name)=\(value)")
            }
        }
    }
}
