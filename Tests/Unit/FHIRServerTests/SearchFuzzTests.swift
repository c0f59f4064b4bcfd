import Primitives
import Testing

@Suite struct SearchFuzzTests {
    @Test func theEntryPointCountsMatches() throws {
        #expect(try SearchFuzzer.run(Array("Observation?_sort=-date".utf8)) == 3)
        #expect(try SearchFuzzer.run(Array("Observation?code=K&patient.name=ada".utf8)) == 1)
        #expect(try SearchFuzzer.run(Array("Observation?date=soon".utf8)) == nil)
    }

    @Test func theIndexAgreesWithAScanOnMutatedQueries() throws {
        let rules = [SearchRuleTests.rules, NameSearchTests.rules, BundleChainTests.rules]
        let queries = rules.flatMap { $0.split(separator: "\n") }.map {
            Array($0.split(separator: " ->")[0].utf8)
        }
        let symbols = Array("|,$\\:.&=-e019 (\"/\0é'’".utf8)
        var generator = SeededGenerator(seed: 1)
        func below(_ count: Int) -> Int { Int(generator.next() % UInt64(count)) }
        var (matching, rejected) = (0, 0)
        for _ in 0..<2_000 {
            var query = queries[below(queries.count)]
            for _ in 0...below(2) {
                // Most changes are near the end, in the value, so that the parameter is still known.
                let place = query.count - 1 - below(1 + below(query.count))
                switch below(4) {
                case 0: query.remove(at: place)
                case 1: query[place] = symbols[below(symbols.count)]
                case 2: query.insert(symbols[below(symbols.count)], at: place + 1)
                default:
                    let other = queries[below(queries.count)].drop { $0 != UInt8(ascii: "?") }
                    query += [UInt8(ascii: "&")] + Array(other.dropFirst())
                }
            }
            let count = try SearchFuzzer.run(query)
            if count == nil { rejected += 1 } else if count != 0 { matching += 1 }
        }
        #expect(matching > 30 && rejected > 300)
    }
}
