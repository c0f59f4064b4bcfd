import FHIRCore
import FHIRPath
import JSON
import NHSRecords
import Primitives
import Testing

@testable import FHIRSearch

/// Terms are built in place, and must equal the plain concatenations of docs/formats/derived-index.md.
@Suite struct JoinedTermTests {
    private func sorted(_ terms: [Bytes]) -> [Bytes] {
        terms.sorted { $0.lexicographicallyPrecedes($1) }
    }

    private func word(_ random: inout SeededGenerator) -> String {
        let count: Int = [0, 1, 2, 3, 4, 16, 17, 80, 81][Int(random.next() % 9)]
        let letters: [Character] = Array("abbo-é")
        return String((0..<count).map { _ in letters[Int(random.next() % 6)] })
    }

    @Test func namePairs() throws {
        var random = SeededGenerator(seed: 1)
        let family: Bytes = try #require(Parameter.standard("family", of: "Patient")).id
        let given: Bytes = try #require(Parameter.standard("given", of: "Patient")).id
        func names() -> [Bytes] {
            let count: Int = [0, 1, 2, 8, 12, 200][Int(random.next() % 6)]
            return (0..<count).map { _ in Bytes(word(&random).utf8) }
        }
        var (pairs, overflows) = (0, 0)
        for _ in 0..<200 {
            let (families, givens) = (names(), names())
            var terms: [Bytes] = families.map { Term.make(family, .string, $0) }
            terms += givens.map { Term.make(given, .word, $0) }
            var expected: [Bytes] = []
            for last in Set(families.map { Bytes($0.prefix(16)) }) {
                for first in Set(givens.map { Bytes($0.prefix(16)) }) where first.count >= 3 {
                    let parts: [Bytes] = [
                        TraceTerms.namePairID, Bytes(first[..<3]), last, [0], Bytes(first[3...]),
                        [UInt8(first.count - 3)],
                    ]
                    expected.append(Bytes(parts.joined()))
                }
            }
            if expected.count > 64 {
                (expected, overflows) = ([TraceTerms.namePairID], overflows + 1)
            }
            pairs += expected.count
            #expect(sorted(NamePairs.terms(joining: terms)) == sorted(expected))
        }
        #expect(pairs > 500 && overflows > 10)
    }

    @Test(arguments: ["9000000009", "other"]) func traceTerms(id: String) throws {
        var random = SeededGenerator(seed: 2)
        func text() -> JSONValue { .string(word(&random)) }
        func ended(_ text: Bytes) -> Bytes { Bytes(text.prefix(80)) + [0] }
        func term(_ kind: UInt8, _ text: Bytes, _ rest: Bytes) -> Bytes {
            let parts: [Bytes] = [[Term.typeByte("Patient"), 0xFE, kind], ended(text), rest]
            return Bytes(parts.joined())
        }
        // 1970-01-01 is day 719,162.
        let born: Bytes = [0x0A, 0xF9, 0x3A]
        for _ in 0..<100 {
            let names: JSONValue = [
                ["family": text(), "given": [text(), text()]], ["family": text()],
            ]
            let points: JSONValue = [
                ["system": "email", "value": text()], ["system": "phone", "value": text()],
            ]
            let patient = JSONObject([
                "id": .string(id), "birthDate": "1970-01-01", "name": names, "telecom": points,
                "address": [["postalCode": text()]],
                "generalPractitioner": [["identifier": ["value": text()]]],
            ])
            let details = Demographics(patient)
            var expected: [Bytes] = []
            for name in details.names {
                let rest: Bytes = born + ended(name.family) + ended(name.given.first ?? [])
                expected += name.sounds.map {
                    term(id == "other" ? 9 : 3, Bytes($0.prefix(8)), rest)
                }
                guard id != "other" else { continue }
                expected += [
                    term(1, name.family, rest), term(2, Bytes(name.family.prefix(2)), rest),
                ]
            }
            if id != "other" {
                expected += details.postcodes.map { term(4, $0.value, born) }
                expected += (details.phones + details.emails).map { term(5, $0.value, born) }
                expected += details.practices.map { term(6, $0, born) }
            }
            #expect(sorted(TraceTerms.terms(of: patient, .nhs)) == sorted(expected))
        }
    }

    /// More codes than are remembered, each twice. The Kelvin sign is no UCUM code, although Swift takes it for `K`.
    @Test func rememberedUnitsAreThoseThatParsingGives() throws {
        let value: ExactDecimal = try #require(ExactDecimal("1.5"))
        let codes: [String] = ["K", "\u{212A}", "Cel", "", "mm[Hg]", "no unit"]
        for code in codes + (1...1_100).map({ "\($0).mg/dL" }) {
            let parsed: UCUMUnit? = UCUMUnit(code)
            for _ in 0..<2 {
                let unit: UCUMUnit? = QuantityUnit(system: QuantityUnit.ucumSystem, code: code).ucum
                #expect(unit?.canonicalCode == parsed?.canonicalCode)
                #expect(unit?.canonicalValue(value) == parsed?.canonicalValue(value))
            }
        }
    }
}
