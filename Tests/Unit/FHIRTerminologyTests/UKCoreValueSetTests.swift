import Foundation
import JSON
import SNOMED
import Testing

@testable import FHIRTerminology

@Suite(.enabled(if: SharedData.isPresent, "needs ../shared beside the checkout"))
struct UKCoreValueSetTests {
    private static func rules(of valueSet: JSONValue) -> [JSONValue] {
        (valueSet["compose"]?.items("include") ?? []).filter {
            [snomed, dmd].contains($0["system"]?.string)
        }
    }

    /// Each concept that a rule names has one child, and is a reference set with one member.
    private func release(for valueSets: [JSONValue]) throws -> Release {
        let texts = valueSets.flatMap(Self.rules).flatMap { $0.items("filter") }.compactMap(
            \.valueText)
        let ids = texts.flatMap { $0.utf8.split { !(48...57).contains($0) } }.compactMap(
            SCTID.parse
        ).distinct
        var (rows, medicines) = (EditionRows(), EditionRows())
        rows.add(SCTID.root, "Root")
        for (index, id) in ids.enumerated() {
            let (child, member) = (UInt64(100_000 + index), UInt64(110_000 + index))
            rows.add(id, "Invented concept", under: SCTID.root)
            rows.add(child, "Invented child", under: id)
            rows.add(member, "Invented member", under: SCTID.root)
            rows.addMember(of: id, component: member)
        }
        for kind in DMDCode.allCases {
            medicines.add(kind.id, kind.rawValue)
            medicines.add(120_000 + kind.id, "Invented entry", under: kind.id)
        }
        return try Release(bytes: Release.build(snomed: rows, dmd: medicines).bytes)
    }

    @Test func everyValueSetForSNOMEDOrDMDIsEvaluatedFromItsRules() throws {
        let definitions = try ["valuesets", "codesystems"].flatMap { folder in
            try FileManager.default.contentsOfDirectory(
                atPath: SharedData.root.path + "/ukcore/" + folder
            )
            .sorted().map { try SharedData.json(at: "ukcore/\(folder)/\($0)") }
        }
        let valueSets = definitions.filter { !Self.rules(of: $0).isEmpty }
        #expect(valueSets.count == 72)
        let terminology = Terminology(
            source: InMemoryDefinitions(definitions, release: try release(for: valueSets)))
        let withoutRelease = Terminology(source: InMemoryDefinitions(definitions))
        for valueSet in valueSets {
            let url = try #require(valueSet["url"]?.string)
            let members = try terminology.expansion("url=\(url)&count=100").items("contains")
                .filter { [snomed, dmd].contains($0["system"]?.string) }
            #expect(!members.isEmpty, "\(url)")
            #expect(
                members.allSatisfy { $0["display"]?.string?.hasPrefix("Invented") == true },
                "\(url)")
            let matcher = try terminology.matcher(valueSet: url)
            for member in members.prefix(3) {
                let (system, code) = (member["system"]?.string ?? "", member.text ?? "")
                #expect(
                    try terminology.contains(system: system, code: code, valueSet: url) == .member)
                #expect(try matcher.judge(system: system, code: code) == .member)
            }
            if let stored = StoredExpansion(of: valueSet), stored.isComplete,
                stored.systems == [snomed]
            {
                #expect(try withoutRelease.expansion("url=\(url)&count=0")["total"] != 0, "\(url)")
            }
        }
    }
}
