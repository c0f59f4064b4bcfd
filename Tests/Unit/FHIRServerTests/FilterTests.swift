import FHIRDatabase
import FHIRSearch
import FHIRServer
import JSON
import Primitives
import Testing

@Suite struct FilterTests {
    /// Patient n has the identifier of each bit of n.
    @Test func generatedFiltersSelectWhatSetOperationsDo() async throws {
        try await withIndexedFHIR({ $0.limits.search.probeRows = 2 }) { fhir in
            let all = Set(1..<16)
            for number in 1..<16 {
                let identifiers = (0..<4).filter { number >> $0 & 1 == 1 }.map {
                    "{'value':'b\($0)'}"
                }
                try await fhir.store(
                    "Patient/\(number) 'identifier':[\(identifiers.joined(separator: ","))]")
            }
            var generator = SeededGenerator(seed: 1)
            func below(_ count: Int) -> Int { Int(generator.next() % UInt64(count)) }
            func filter(depth: Int) -> (text: String, matches: Set<Int>) {
                let (bit, id) = (below(4), 1 + below(15))
                guard depth > 0 else {
                    return below(4) == 0
                        ? ("_id eq \(id)", [id])
                        : ("identifier eq \"b\(bit)\"", all.filter { $0 >> bit & 1 == 1 })
                }
                let (left, right) = (filter(depth: depth - 1), filter(depth: below(depth)))
                switch below(5) {
                case 0: return ("not (\(left.text))", all.subtracting(left.matches))
                case 1, 2:
                    return (
                        "\(left.text) and (\(right.text))", left.matches.intersection(right.matches)
                    )
                default:
                    return ("\(left.text) or(\(right.text) )", left.matches.union(right.matches))
                }
            }
            for round in 0..<200 {
                let (text, matches) = filter(depth: round % 5)
                let expected = matches.sorted().map { "\($0)" }.joined(separator: " ")
                #expect(
                    try await fhir.ids("Patient?_count=9&_filter=" + text) == expected, "\(text)")
            }
        }
    }

    @Test(arguments: ["(", "a eq b or "])
    func aLargeFilterIsRefused(part: String) {
        let text = String(repeating: part, count: 100) + "a eq b"
        let error = #expect(throws: SearchError.self) { try FilterExpression(parsing: text) }
        #expect(error?.kind == .tooCostly)
    }

    @Test(arguments: ["eq O'Brien-Li", "sw o'b", "co 'brien-", "ew n-li"])
    func formsOfApostrophesAndDashesAreEqual(comparison: String) async throws {
        try await withIndexedFHIR { fhir in
            try await fhir.store(
                "Patient/a 'name':[{'family':'O’Brien–Li'}]\nPatient/b 'name':[{'family':'Oakes'}]")
            let quoted = comparison.replacing(" ", with: " \"") + "\""
            #expect(try await fhir.ids("Patient?_filter=family " + quoted) == "a")
        }
    }

    @Test func aFilterSelectsNothingForDeletion() async throws {
        try await withIndexedFHIR { fhir in
            try await fhir.store("Patient/a")
            #expect(try await fhir.delete("Patient?_id=a&_filter=_id+eq+b").status == 400)
        }
    }

    @Test(arguments: [(1_000, 1, "p1000"), (1_001, 1, "400"), (1_000, 4, "400")])
    func idTakesAThousandValues(count: Int, repeats: Int, expected: String) async throws {
        try await withIndexedFHIR { fhir in
            try await fhir.store("Patient/p1000\nPatient/other")
            let item = "&_id=" + (1...count).map { "p\($0)" }.joined(separator: ",")
            #expect(
                try await fhir.ids("Patient?_count=5" + String(repeating: item, count: repeats))
                    == expected)
        }
    }
}
