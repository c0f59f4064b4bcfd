import JSON
import Primitives
import SNOMED
import Testing

@testable import FHIRTerminology

@Suite struct RandomValueSetTests {
    private static let codes =
        (100_001...100_005).map(String.init) + ["200001", "200003", "200004"]

    /// A rule that may import the value sets with lower numbers.
    private func rule(below number: Int, _ random: inout SeededGenerator) -> String {
        func code() -> String { Self.codes.randomElement(using: &random) ?? "" }
        let filters =
            [
                "is-a", "descendent-of", "is-not-a", "generalizes", "child-of", "descendent-leaf",
                "=", "not-in",
            ]
            .map { "'property':'concept','op':'\($0)','value':'\(code())'" }
            + [
                "'property':'constraint','op':'=','value':'<< \(code()) MINUS \(code())'",
                "'property':'inactive','op':'=','value':'true'",
                "'property':'display','op':'regex','value':'A.*'",
            ]
        let chosen = filters.shuffled(using: &random).prefix(.random(in: 0...2, using: &random))
        let list = "'concept':[{'code':'\(code())'},{'code':'\(code())'}]"
        let own =
            "'system':'\(snomed)',"
            + (chosen.isEmpty ? list : "'filter':[{\(chosen.joined(separator: "},{"))}]")
        guard number > 0, Bool.random(using: &random) else { return "{\(own)}" }
        let imports = "'valueSet':['urn:\(Int.random(in: 0..<number, using: &random))']"
        return Bool.random(using: &random) ? "{\(imports)}" : "{\(own),\(imports)}"
    }

    /// Sets and single codes are evaluated by different code, so each checks the other.
    @Test(arguments: 0..<UInt64(20))
    func expansionValidationAndSearchAgree(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        let valueSets = try (0..<5).map { number in
            let rules = (0..<4).map { _ in rule(below: number, &random) }
            return try valueSet(
                "urn:\(number)",
                "'compose':{'inactive':\(number != 2),'exclude':[\(rules[0])],'include':[\(rules[1...].joined(separator: ","))]}"
            )
        }
        let release = try inventedRelease()
        let terminology = Terminology(source: InMemoryDefinitions(valueSets, release: release))
        let all = release.editions.flatMap { $0.allConcepts.map($0.code) }.distinct
        for url in (0..<5).map({ "urn:\($0)" }) {
            let members = try all.filter {
                try terminology.contains(system: snomed, code: $0, valueSet: url) == .member
            }
            #expect(try terminology.codes("url=" + url).sorted() == members.sorted(), "\(url)")
            let matcher = try terminology.matcher(valueSet: url)
            // A search finds each member, or reports it: a retired one may have an excluded successor.
            let missed = try members.filter {
                try matcher.judge(system: snomed, code: $0) == .notMember
            }
            #expect(missed == [], "\(url)")
        }
    }
}
