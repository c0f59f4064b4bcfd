import Foundation
import Primitives
import SNOMED
import Testing

private let examples = (0..<6).reduce(URL(fileURLWithPath: #filePath).resolvingSymlinksInPath()) {
    folder, _ in folder.deletingLastPathComponent()
}.appendingPathComponent("shared/fhir/terminology/ecl")
private let seeds: UInt64 =
    ProcessInfo.processInfo.environment["SPINE_TEST_LARGE"] == nil ? 12 : 300

/// The kind and the message of the `LanguageError` that `body` throws.
func refusal(_ body: () throws -> Any) -> String {
    do {
        return "accepted: \(try body())"
    } catch {
        return "\((error as? LanguageError).map { "\($0.kind)" } ?? "other"): \(error)"
    }
}

@Suite struct ConstraintTests {
    private let edition = Clinic.edition

    private func compile(_ template: String) throws -> ConceptConstraint {
        try ConceptConstraint(Clinic.text(template), in: edition) { _ in }
    }

    @Test(
        .enabled(if: FileManager.default.fileExists(atPath: examples.path), "needs ../shared/fhir"))
    func everyPublishedExampleParses() throws {
        let paths = try FileManager.default.subpathsOfDirectory(atPath: examples.path)
            .filter { $0.hasSuffix(".txt") }
        #expect(paths.count == 121)
        for path in paths {
            let text = try String(
                contentsOf: examples.appendingPathComponent(path), encoding: .utf8)
            #expect(throws: Never.self, "\(path)") { try ConstraintSyntax(parsing: text) }
        }
    }

    @Test func setsAndTestsAgreeWithANaiveEvaluator() throws {
        var partial: UInt64 = 0
        for seed in 1...seeds {
            let random = RandomConstraints(seed: seed)
            let edition = try random.edition()
            for _ in 0..<60 {
                let (text, expected) = random.constraint(2)
                let constraint = try ConceptConstraint(text, in: edition) { _ in }
                let found = try Set(constraint.concepts { _ in }.map(edition.id))
                let tested = try edition.allConcepts.filter { try constraint.contains($0) { _ in } }
                try #require(found == expected, "seed \(seed): \(text)")
                try #require(Set(tested.map(edition.id)) == expected, "seed \(seed): \(text)")
                if !expected.isEmpty, expected != random.all { partial += 1 }
            }
        }
        #expect(partial > seeds * 25)
    }

    @Test func findsWhatTheRandomConstraintsDoNotCover() throws {
        let cases = [
            "lab#12-3 |liver|": "liver", ">! \"LAB#12-3\"": "body",
            "^ [*] $problems": "illness", "^ (< $sets)": "illness lung",
            "^ $sameAs {{ M active = \"*\" }} {{ M refsetId = $sameAs }}": "retired",
            "* : $strength = #2.5": "tablet", "* : $strength = \"2.50\"": "",
            "* : $brand = \"Acme Forte\"": "tablet", "* : $brand = \"acme\"": "",
            "* : $brand = match:\"forte\"": "tablet", "* : $brand != wild:\"A*\"": "",
            "* {{ term = \"SJOGREN\" }}": "illness", "* {{ term = \"sjögren’s\" }}": "illness",
            "* {{ term = \"sjógren\" }}": "", "* {{ term = \"1.5\" }}": "illness",
            "* {{ term = \"5.1\" }}": "", "* {{ term = wild:\"*ness*\\*)\" }}": "illness",
            "* {{ term = wild:\"lung\" }}": "lung", "* {{ term = wild:\"lun*ung\" }}": "",
            "$lung {{ C effectiveTime != \"\" }}": "lung", "* : [2..2] R $form = *": "swelling",
        ]
        for (text, names) in cases {
            let expected = Set(names.split(separator: " ").map { Clinic.id(String($0)) })
            #expect(try Set(compile(text).concepts { _ in }.map(edition.id)) == expected, "\(text)")
        }
    }

    @Test func anInactiveFocusStandsForItsSuccessorsOnRequest() throws {
        func count(_ text: String, _ followsHistory: Bool) throws -> Int {
            try ConceptConstraint(Clinic.text(text), in: edition, followsHistory: followsHistory) {
                _ in
            }
            .concepts { _ in }.count
        }
        #expect(try count("<< $retired", false) == 1)
        #expect(try count("<< $retired", true) == 4)
        #expect(try count("(<< $retired : $form = *) OR $liver", true) == 2)
        #expect(try count("<< $illness MINUS << $retired", true) == 4)
        #expect(try compile("> * OR (* . *)").keptSetCount == 2)
    }

    @Test func refusalsNameTheCause() {
        let cases = [
            "": "syntax: Expected a SNOMED CT identifier of 6 to 18 digits at character 1 (the end",
            "$lung |é| x": "syntax: Unexpected text at character 13 ('x')",
            "9.19E+07": "syntax: Expected a SNOMED CT identifier",
            "* AND * OR *":
                "syntax: Brackets must show the order of AND, OR and MINUS at character 9",
            "* MINUS * MINUS *": "syntax: Brackets must show the order",
            "* : * = *, * = * OR * = *": "syntax: Brackets must show the order",
            "* OR * : * = *": "syntax: Brackets must show which constraint is refined",
            "* /* open": "syntax: Unexpected text", "$lung |open": "syntax: Expected a term",
            "* : [2..1] * = *": "syntax: The minimum is above the maximum",
            "* : * < *": "syntax: Expected '#'", "* : { { * = * } }": "syntax: Expected a SNOMED",
            "(^ *) {{ M active = 1 }}": "syntax: A member filter must directly follow",
            "* {{ C term = \"a\" }}": "syntax: Expected one of the concept filters",
            "* {{ term = \" \" }}": "syntax: The search term is empty",
            "* {{ C effectiveTime = \"20211301\" }}": "syntax: Expected a date",
            "* {{ dialect = en-zz }}": "syntax: Expected one of da-dk",
            "< 999999000": "unknownConcept: The concept 999999000 is not in",
            "$lung AND ($liver : 999999000 = *)": "unknownConcept: The concept 999999000",
            "^ $lung": "unknownConcept: The concept $lung is not a reference set",
            "* {{ dialect = en-nhs-clinical }}": "unknownConcept: The language reference set",
            "LAB#9": "unknownConcept: Cannot resolve LAB#9: 0 concepts",
            "X#9": "unknownConcept: Cannot resolve X#9: the edition has no such scheme",
            "^ $empty": "unknownConcept: The reference set $empty has no rows",
            "^ $english": "unsupported: The members of $english are descriptions",
            "^ [*] $sameAs": "unsupported: Several fields",
            "^ [mapTarget] $sameAs": "unsupported: The reference set has no field 'maptarget'",
            "^ $sameAs {{ M targetComponentId = #1 }}":
                "unsupported: The reference set has no field",
            "* {{ +HISTORY ($problems) }}": "unsupported: The reference set has no field",
            "* : { R $site = * }": "unsupported: A reverse attribute cannot be in a group",
            "* . $strength": "unsupported: A reverse or dotted attribute must relate concepts",
        ]
        for (text, message) in cases {
            let found = refusal { try compile(text) }
            #expect(found.hasPrefix(Clinic.text(message)), "\(text): \(found)")
        }
    }

    @Test func textBeyondALimitIsRefused() throws {
        func nested(_ before: String, _ after: String, _ count: Int) -> String {
            String(repeating: before, count: count) + "*" + String(repeating: after, count: count)
        }
        let shapes: [(String, String, deepest: Int)] = [
            ("<(", ")", 32), ("(*:*=", ")", 16), ("(*:", "=*)", 16),
            ("*{{C moduleId=", "}}", 32), ("^*{{M moduleId=", "}}", 32),
            ("*{{+HISTORY(", ")}}", 32),
        ]
        for (before, after, deepest) in shapes {
            #expect(throws: Never.self) {
                try ConstraintSyntax(parsing: nested(before, after, deepest))
            }
            for count in [deepest + 1, 2000] {
                let found = refusal { try compile(nested(before, after, count)) }
                #expect(found.hasPrefix("tooLarge: More than 32 levels"), "\(before) \(found)")
            }
        }
        #expect(refusal { try compile(nested("", ".*", 64)) }.hasPrefix("accepted"))
        #expect(
            refusal { try compile(nested("", ".*", 65)) }.hasPrefix("tooLarge: More than 64 dotted")
        )
        let long = "*" + String(repeating: " ", count: ConstraintSyntax.bytesMax)
        #expect(refusal { try compile(long) }.hasPrefix("tooLarge: The text is longer"))
        let sets = Array(repeating: ">*", count: ConceptConstraint.keptSetsMax + 1)
        #expect(
            refusal { try compile(sets.joined(separator: ",")) }.hasPrefix("tooLarge: More than 64")
        )
    }

    @Test func workIsChargedAndNestingDoesNotMultiplyIt() throws {
        let text = String(repeating: "<<(", count: 32) + "$side" + String(repeating: ")", count: 32)
        let (constraint, concept) = (
            try compile(text), edition.concept(id: Clinic.id("swollenLung"))!
        )
        var units = 0
        let isMember = try constraint.contains(concept) {
            units += $0
            try #require(units < 2000)
        }
        #expect(!isMember && units > 100)
        #expect(throws: CancellationError.self) {
            try constraint.concepts { _ in throw CancellationError() }
        }
        #expect(throws: CancellationError.self) {
            try ConceptConstraint("* . *", in: edition) { _ in throw CancellationError() }
        }
    }

    @Test func mutatedTextKeepsTheProperties() throws {
        let corpus = [
            "<< $illness |a| : [1..*] { $site = (<< $body MINUS $liver), * != * } OR R * = *",
            "^ [targetComponentId] $sameAs {{ M active = 1 }} {{ term = (\"a\" wild:\"*s\") }}",
            "!!> (> LAB#12-3 /* a */ . $isA) {{ dialect = (en-gb (prefer)) }} {{ + HISTORY-MIN }}",
            "$illness + $swollenLung : $site = ($lung : $laterality = $left) { $form = $swelling }",
            "=== $drug |a| : $brand = \"a\\\"b\", $count = true, { $strength = #-1.50 }",
        ].map { Array(Clinic.text($0).utf8) }
        let symbols = Array("(){}[]|\"\\#*:,.=<>!^+-/ 0R\0é".utf8)
        var random = SeededGenerator(seed: 1)
        var accepted = 0
        for _ in 0..<seeds * 200 {
            var bytes = corpus.randomElement(using: &random)!
            let donor = corpus.randomElement(using: &random)!
            let at = Int.random(in: 0..<bytes.count, using: &random)
            let length = Int.random(in: 1...10, using: &random)
            switch random.next() % 4 {
            case 0: bytes.insert(symbols.randomElement(using: &random)!, at: at)
            case 1: bytes.removeSubrange(at..<min(bytes.count, at + length))
            case 2: bytes.removeLast(at)
            default: bytes.insert(contentsOf: donor.dropFirst(at).prefix(length), at: at)
            }
            accepted += try #require(
                fuzzLanguages(bytes), "\(String(decoding: bytes, as: UTF8.self))")
        }
        #expect(accepted > seeds * 10)
    }
}
