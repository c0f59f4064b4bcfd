import Primitives
import RecordModel
import Testing

@testable import FHIRSearch

@Suite struct FilterTableTests {
    private static func term(_ generator: inout SeededGenerator, lengthMin: UInt64) -> Bytes {
        var term: Bytes = []
        for _ in 0..<lengthMin + generator.next() % 3 { term.append(UInt8(generator.next() % 8)) }
        return term
    }

    private static func filter(_ generator: inout SeededGenerator) -> TermFilter {
        let start: Bytes = term(&generator, lengthMin: 2)
        let isExact: Bool = generator.next() % 2 == 0
        switch generator.next() % 8 {
        case 0: return .prefix(start, isExact: isExact)
        case 1: return .between(start, [1], [4])
        default: return .exact(start, isExact: isExact)
        }
    }

    @Test func agreesWithATestOfEachFilter() throws {
        var generator = SeededGenerator(seed: 1)
        var verdicts: Set<Bool?> = []
        for _ in 0..<10 {
            var filters: [TermFilter] = []
            for _ in 0..<FilterTable.filtersMin { filters.append(Self.filter(&generator)) }
            let table: FilterTable = try #require(FilterTable(filters))
            for _ in 0..<40 {
                let terms: [Bytes] = [
                    Self.term(&generator, lengthMin: 1), Self.term(&generator, lengthMin: 2),
                ]
                let passed: [TermFilter] = filters.filter { terms.contains(where: $0.matches) }
                var expected: Bool? = passed.isEmpty ? false : nil
                if passed.contains(where: { $0.isExact }) { expected = true }
                let found: Bool? = table.verdict(on: terms.filter { table.hull.contains($0) })
                #expect(found == expected, "\(terms)")
                verdicts.insert(found)
            }
        }
        #expect(verdicts.count == 3)
    }

    @Test func aCriterionDropsItsTableWithItsFilters() {
        let filters = [TermFilter](repeating: .exact([1]), count: FilterTable.filtersMin)
        var criterion = Criterion(matches: { _ in true }, filters: filters)
        criterion.table = FilterTable(filters)
        criterion.filters = nil
        let hasTable: Bool = criterion.table != nil
        #expect(!hasTable)
    }
}
