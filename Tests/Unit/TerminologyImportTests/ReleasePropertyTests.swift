import Foundation
import Primitives
import SNOMED
import TerminologyImport
import Testing

private let isLarge = ProcessInfo.processInfo.environment["SPINE_TEST_LARGE"] != nil

/// A random edition as plain lists, in which a concept is an index.
private struct Model {
    var ids: [UInt64]
    var parents: [Set<Int>] = []
    var terms: [[String]] = []
    var attributes: [[Int]] = []
    var steps: [(inout EditionRows) -> Void] = []

    init(count: Int, using chance: inout SeededGenerator) {
        ids = (1...count).map { sctid($0) }.shuffled(using: &chance)
        func some(_ limit: Int) -> Int { Int(chance.next() % UInt64(limit)) }
        let words = ["a", "ab", "abc", "Abd", "b", "ba", "c1", "zz"]
        for (index, id) in ids.enumerated() {
            parents.append(index == 0 ? [] : Set((0..<some(4)).map { _ in some(index) }))
            terms.append(
                (0...some(2)).map { _ in "\(words[some(8)]) \(words[some(8)])\(some(99))" })
            attributes.append([some(count), some(3), some(count)])
            let (above, names) = (parents[index].map { ids[$0] }, terms[index])
            let (type, target) = (ids[attributes[index][0]], ids[attributes[index][2]])
            let (group, rival) = (Int32(attributes[index][1]), "\(some(99))")
            steps.append { rows in
                rows.addConcept(id)
                for parent in above { rows.addRelationship(source: id, destination: parent) }
                rows.addRelationship(source: id, type: type, destination: target, group: group)
                rows.addMember(of: SCTID.sameAs, component: id, fields: [("t", .component(target))])
                rows.addIdentifier("x\(id)", scheme: SCTID.root, concept: id)
            }
            for (number, term) in names.enumerated() {
                steps.append {
                    $0.addDescription(id: id * 4 + UInt64(number), concept: id, term: term)
                }
            }
            // These rows have one identifier and one time, and differ.
            for text in [rival, "7"] {
                steps.append {
                    $0.addMember(
                        id: UInt128(id), of: SCTID.root, component: id,
                        fields: [("s", .string(text))])
                }
            }
        }
    }

    func build() throws -> [UInt8] {
        var rows = EditionRows()
        for step in steps { step(&rows) }
        return try Release.build(snomed: rows).bytes
    }
}

@Suite struct ReleasePropertyTests {
    @Test(arguments: UInt64(1)...(isLarge ? 100 : 3))
    func anEditionAgreesWithPlainLists(seed: UInt64) throws {
        var chance = SeededGenerator(seed: seed)
        var model = Model(count: Int.random(in: 60...140, using: &chance), using: &chance)
        let bytes = try model.build()
        model.steps.shuffle(using: &chance)
        #expect(try model.build() == bytes)
        let edition = try #require(Release(bytes: bytes).snomed)
        let concepts = try model.ids.map { try #require(edition.concept(id: $0)) }
        var above: [Set<Int>] = []
        for parents in model.parents { above.append(parents.union(parents.flatMap { above[$0] })) }
        func set(_ indexes: some Sequence<Int>) -> ConceptSet {
            ConceptSet(indexes.map { concepts[$0] })
        }
        for (index, concept) in concepts.enumerated() {
            let below = set(concepts.indices.filter { above[$0].contains(index) })
            #expect(edition.descendants(of: concept, includingSelf: false) == below)
            #expect(edition.ancestors(of: concept, includingSelf: false) == set(above[index]))
            let subsumed = ConceptSet(concepts.filter { edition.subsumes(concept, $0) })
            #expect(subsumed == below.union(set([index])))
            #expect(edition.descriptions(of: concept).map(\.term) == model.terms[index])
            let (own, attribute) = (model.attributes[index], edition.attributes(of: concept)[0])
            #expect(attribute.type == concepts[own[0]] && attribute.group == own[1])
            #expect(attribute.value == .concept(concepts[own[2]]))
            let sources = set(concepts.indices.filter { model.attributes[$0][2] == index })
            #expect(ConceptSet(edition.attributes(to: concept).map(\.source)) == sources)
            #expect(ConceptSet(edition.associations(to: concept).map(\.source)) == sources)
            #expect(edition.associations(from: concept).map(\.target) == [concepts[own[2]]])
            let code = "x\(model.ids[index])"
            #expect(edition.concept(alternateIdentifier: code, scheme: SCTID.root) == concept)
        }
        let chosen = Set(concepts.indices.shuffled(using: &chance).prefix(9))
        let below = set(concepts.indices.filter { !above[$0].isDisjoint(with: chosen) })
        #expect(edition.descendants(of: set(chosen), includingSelf: false) == below)
    }

    /// The size is enough for stored sets of common prefixes, and for both ways of ranking.
    @Test func typeAheadAgreesWithAScan() throws {
        var chance = SeededGenerator(seed: 1)
        var rows = EditionRows()
        let terms = (0..<2400).map { _ in (0..<2).map { _ in "a\(chance.next() % 300)" } }
        for (index, words) in terms.enumerated() {
            rows.addConcept(UInt64(index + 1))
            rows.addDescription(concept: UInt64(index + 1), term: words.joined(separator: " "))
        }
        let edition = try open(rows)
        let set = edition.allConcepts.subtracting(ConceptSet([edition.concept(id: 1)!]))
        for query in [["a"], ["a1"], ["a29"], ["a2", "a1"], ["b"]] {
            let expected = terms.indices.dropFirst().filter { index in
                query.allSatisfy { prefix in terms[index].contains { $0.hasPrefix(prefix) } }
            }
            let text = query.joined(separator: " ")
            let all = edition.search(text, in: set, count: .max)
            #expect(all.page.map { Int(edition.id(of: $0)) - 1 }.sorted() == expected)
            let lengths = all.page.map { edition.preferredTerm(of: $0)!.utf8.count }
            #expect(lengths == lengths.sorted())
            let page = edition.search(text, in: set, offset: 50, count: 20)
            #expect(page.total == expected.count)
            #expect(page.page == Array(all.page.dropFirst(50).prefix(20)))
        }
    }

    @Test func aDamagedFileIsRefusedAndAForgedOneIsHarmless() throws {
        var chance = SeededGenerator(seed: 1)
        let bytes = try Model(count: 5, using: &chance).build()
        expectRefusal("not a terminology release") { try Release(bytes: []) }
        expectRefusal("checksum") { try Release(bytes: bytes.dropLast()) }
        expectRefusal("format version 2") { try Release(bytes: bytes[..<8] + [2] + bytes[9...]) }
        var opened = 0
        let rounds = isLarge ? 50000 : 400
        for _ in 0..<rounds {
            var forged = Array(bytes.dropLast(4))
            let at = Int.random(in: forged.indices, using: &chance)
            forged[at] = [forged[at] &+ 1, forged[at] &- 1, 0xFF].randomElement(using: &chance)!
            if fuzzRelease(forged) { opened += 1 }
        }
        #expect((rounds / 10..<rounds * 9 / 10).contains(opened))
    }

    @Test func damagedSourcesAreReadOrRefused() {
        var chance = SeededGenerator(seed: 1)
        let seeds = [Download.rf2, Download.dmd].map { download in
            download.files.sorted { $0.key < $1.key }.map { (path, bytes) -> [UInt8] in
                Array(URL(filePath: path).lastPathComponent.utf8) + [0x0A] + bytes
            }.joined(separator: [0x0C])
        }.map(Array.init)
        for seed in seeds {
            #expect(fuzzSources(seed) != nil)
            let results = (0..<(isLarge ? 5000 : 40)).map { _ in
                var input = seed
                input[Int.random(in: seed.indices, using: &chance)] =
                    Array("019\t\n<x".utf8).randomElement(using: &chance)!
                return fuzzSources(input) != nil
            }
            #expect(results.contains(false))
        }
    }
}
