import Foundation
import Testing

/// The compiler keeps unscreened content from the NHS's handlers as long as `NHSAPI` does not import `Sealing`, which
/// `Rings` forbids. These tests cover the ways around that (docs/decisions/0039-nhs-apis.md).
@Suite struct DisclosureHygieneTests {
    /// By the path below the target, without comments and the text of literals.
    private func code(of target: String) throws -> [String: String] {
        let folder = "Sources/NHS/\(target)"
        let files = try Repository().files(below: folder, extensions: ["swift"])
        return Dictionary(
            uniqueKeysWithValues: files.map {
                (
                    String($0.path.dropFirst(folder.count + 1)),
                    SourceCode($0.text).lines.joined(separator: "\n")
                )
            })
    }

    private func paths(using pattern: String, in target: String = "NHSAPI") throws -> Set<String> {
        let expression = try NSRegularExpression(pattern: pattern)
        let found: [String: String] = try code(of: target).filter { _, code in
            let whole = NSRange(location: 0, length: code.utf16.count)
            return expression.firstMatch(in: code, range: whole) != nil
        }
        return Set(found.keys)
    }

    @Test func noHandlerAuditsAReadOrOpensAPrescriptionsState() throws {
        #expect(try paths(using: #"\b(cite|discloseLocation)\("#) == [], "add a lookup to NHSStore")
        #expect(try paths(using: #"\b(prescription|next|new)\.task\b"#) == [], "use disclose")
        let readers = try paths(using: #"\btext\.unscreened\b"#, in: "NHSStore")
        #expect(readers == ["EPS/HoldingPharmacy.swift", "EPS/ExceptionRecord.swift"])
    }

    @Test func theRulesMakeNoResponsesAndPassOnNoResources() throws {
        #expect(try paths(using: #"\bFacadeResponse\b"#, in: "NHSStore") == [])
        #expect(try paths(using: #"\bpackage var unscreened\b"#, in: "NHSStore") == [])
        let raw = try paths(using: #"\b(Resource|SearchView|Database|RequestAudit)\b"#)
        // The FHIR layer calls these rules itself, outside any handler.
        #expect(raw.filter { !$0.hasPrefix("Rules/") } == [], "use FacadeView and SealedResource")
    }

    /// An identity holds the patient's pharmacy. The directory's check of an order leaves out a restricted patient's.
    @Test func noHandlerReadsANominationOrRedactsByItself() throws {
        let readers = try paths(using: #"\b(nominatedPharmacy|serviceValue)\b"#)
        #expect(readers == ["ODS/ResourceStore+Organisations.swift"], "ask the Prescription")
        for target in ["NHSAPI", "NHSStore"] {
            let redactors = try paths(using: #"\bRedaction\.(?!Profile\b)"#, in: target)
            #expect(redactors == [], "pass a profile to disclose")
        }
    }
}
