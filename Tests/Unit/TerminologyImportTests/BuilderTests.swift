import Primitives
import SNOMED
import Testing

private let (a, b, c, d) = (sctid(1), sctid(2), sctid(3), sctid(4))

@Suite struct BuilderTests {
    var rows = EditionRows()

    init() { for id in [a, b, c, d] { rows.addConcept(id) } }

    mutating func depend(_ module: UInt64, on target: UInt64, _ own: Int, _ needed: Int) {
        rows.addMember(
            of: SCTID.moduleDependencies, component: target,
            fields: [("source", .string("\(own)")), ("target", .string("\(needed)"))],
            state: RowState(module: module))
    }

    @Test func checkDigitsAreVerhoeffs() {
        for id in [SCTID.root, SCTID.isA, SCTID.sameAs, 2363] + SCTID.nhsDialects {
            #expect((0...9).map { id / 10 * 10 + $0 }.filter(SCTID.hasValidCheckDigit) == [id])
        }
    }

    @Test mutating func theLatestRowWins() throws {
        let later = RowState(isActive: false, module: d, effectiveTime: 20_250_101)
        rows.addConcept(a, state: later)
        rows.addRelationship(id: 1, source: b, destination: c, state: later)
        rows.addRelationship(id: 1, source: b, destination: c)
        rows.addDescription(id: 1, concept: b, term: "new", state: later)
        rows.addDescription(id: 1, concept: b, term: "old")
        rows.addMember(id: 1, of: d, component: b)
        rows.addMember(id: 1, of: d, component: b, state: later)
        let edition = try open(rows)
        let (first, second) = (edition.concept(id: a)!, edition.concept(id: b)!)
        #expect(!edition.isActive(first) && edition.module(of: first) == d)
        #expect(edition.parents(of: second) == [])
        #expect(edition.descriptions(of: second).map(\.term) == ["new"])
        #expect(edition.referenceSet(id: d)?.members.map(\.isActive).contains(true) == false)
    }

    @Test(arguments: [false, true]) mutating func aCycleIsRefused(belowARoot: Bool) {
        rows.addRelationship(source: b, destination: c)
        rows.addRelationship(source: c, destination: b)
        if belowARoot { rows.addRelationship(source: b, destination: a) }
        expectRefusal("cycle through \(b), \(c)") { try open(rows) }
    }

    @Test mutating func aDanglingParentIsRefusedAndOtherRowsAreNoted() throws {
        rows.addRelationship(source: a, type: b, destination: 777_777)
        rows.addMember(of: SCTID.sameAs, component: a, fields: [("t", .component(777_777))])
        let notes = try Release.build(snomed: rows).notes
        #expect(notes.first?.contains("left out 1 relationships") == true)
        #expect(notes.last?.contains("1 historical associations lead to no concept") == true)
        rows.addRelationship(source: a, destination: 777_777)
        expectRefusal("the files lack 777777") { try open(rows) }
    }

    @Test mutating func theModuleDependenciesNameTheEdition() throws {
        func version() throws -> Substring { try open(rows).version.dropFirst(23) }
        depend(SCTID.coreModule, on: a, 20_250_801, 20_250_801)
        depend(449_080_006, on: SCTID.coreModule, 20_250_801, 20_250_801)
        #expect(try version() == "900000000000207008/version/20250801")
        let (clinical, drugs): (UInt64, UInt64) = (999_000_011_000_000_103, 999_000_011_000_001_104)
        depend(clinical, on: 449_080_006, 20_251_001, 20_250_801)
        depend(999_000_041_000_000_102, on: drugs, 20_251_001, 20_251_001)
        depend(83_821_000_000_107, on: clinical, 20_251_001, 20_251_001)
        #expect(try version() == "83821000000107/version/20251001")
        depend(drugs, on: clinical, 20_251_029, 20_251_001)
        #expect(try version() == "83821000000107/version/20251029")
        depend(b, on: 83_821_000_000_107, 20_251_101, 20_251_001)
        #expect(try version() == "\(b)/version/20251101")
    }

    @Test mutating func anExtensionNeedsItsModules() {
        depend(b, on: SCTID.coreModule, 20_251_101, 20_250_801)
        expectRefusal("\(b) depends on module \(SCTID.coreModule)", "lack") { try open(rows) }
        depend(SCTID.coreModule, on: a, 20_200_131, 20_200_131)
        expectRefusal("of 20250801, but the files have that of 20200131") { try open(rows) }
    }

    @Test mutating func aDependencyWithoutDatesIsNoted() throws {
        var withoutFields: EditionRows = rows
        withoutFields.addMember(of: SCTID.moduleDependencies, component: a)
        depend(b, on: a, 20_251_101, 2025)
        for given in [rows, withoutFields] {
            let notes: [String] = try Release.build(snomed: given).notes
            #expect(notes.first?.contains("1 module dependencies lack two dates") == true)
        }
    }

    @Test mutating func theNHSDialectComesFirst() throws {
        func prefer(_ item: Int, _ term: String, in dialect: UInt64) {
            rows.addDescription(id: sctid(item, partition: 11), concept: a, term: term)
            rows.addMember(
                of: dialect, component: sctid(item, partition: 11),
                fields: [("acceptabilityId", .component(SCTID.preferred))])
        }
        func term(_ dialects: UInt64...) throws -> String? {
            let edition = try open(rows)
            return edition.preferredTerm(of: edition.concept(id: a)!, dialects: dialects)
        }
        prefer(1, "Oedema", in: SCTID.gbEnglish)
        prefer(2, "Edema", in: SCTID.usEnglish)
        #expect(try term() == "Edema" && term(b, SCTID.gbEnglish) == "Oedema")
        prefer(3, "Swelling", in: SCTID.nhsDialects[1])
        #expect(try term() == "Swelling")
        #expect(try open(rows).referenceSet(id: SCTID.usEnglish)?.refersToDescriptions == true)
    }

    @Test mutating func typeAheadRanksByTheTermThatMatches() throws {
        rows.addDescription(concept: a, term: "MI")
        rows.addDescription(concept: a, term: "Attack of the Heart")
        rows.addDescription(concept: b, term: "Heart-ache")
        rows.addDescription(concept: c, term: "Heart", state: RowState(isActive: false))
        rows.addDescription(concept: d, term: "Ménière (disorder)", type: SCTID.fullySpecifiedName)
        let edition = try open(rows)
        func found(_ text: String) -> [UInt64] {
            edition.search(text, in: edition.allConcepts, count: 9).page.map(edition.id(of:))
        }
        #expect(found("a HEA") == [b, a])
        #expect(found("menie") == [d] && found("Ménière (disorder)") == [d])
        #expect(found("disorder") == [] && found("eart") == [])
        let candidates = edition.candidates(
            withWordPrefixes: Words.of("heart"), in: edition.allConcepts)
        #expect(candidates.map(edition.id(of:)).sorted() == [a, b, c])
    }
}
