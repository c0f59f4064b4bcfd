import Foundation
import Testing

/// Access control keeps the database and the audit log from the NHS's handlers. It cannot keep one member from only some
/// files of a target, so these tests do (docs/decisions/0039-nhs-apis.md).
@Suite struct DisclosureHygieneTests {
    /// The files of `NHSAPI` that decide requests from unscreened content.
    private static let deciders: Set = [
        "EPS/HoldingPharmacy.swift", "EPS/StoredMessage.swift", "EPS/StoredPrescription.swift",
        "NRL/StoredPointer.swift", "PDS/SealedResource+Demographics.swift",
        "SCR/SummaryRecord.swift",
    ]

    /// By the path below the target, without comments and the text of literals.
    private func handlers() throws -> [String: String] {
        let folder = "Sources/NHS/NHSAPI"
        let files = try Repository().files(below: folder, extensions: ["swift"])
        return Dictionary(
            uniqueKeysWithValues: files.map {
                (
                    String($0.path.dropFirst(folder.count + 1)),
                    SourceCode($0.text).lines.joined(separator: "\n")
                )
            })
    }

    private func paths(using pattern: String) throws -> Set<String> {
        let expression = try NSRegularExpression(pattern: pattern)
        let found: [String: String] = try handlers().filter { _, code in
            let whole = NSRange(location: 0, length: code.utf16.count)
            return expression.firstMatch(in: code, range: whole) != nil
        }
        return Set(found.keys)
    }

    @Test func onlyTheListedFilesReadUnscreenedContent() throws {
        #expect(try paths(using: #"\bunscreened\b"#) == Self.deciders, "use ResourceStore.disclose")
        #expect(try paths(using: #"\bmayLocate\b"#) == ["EPS/HoldingPharmacy.swift"])
    }

    @Test func thoseFilesMakeNoResponsesAndPassOnNoResources() throws {
        #expect(try paths(using: #"\bFacadeResponse\b"#).isDisjoint(with: Self.deciders))
        let raw = try paths(using: #"\b(Resource|SearchView|Database|RequestAudit)\b"#)
        // The FHIR layer calls these rules itself, outside any handler.
        let rules: Set<String> = raw.filter {
            $0.hasPrefix("Rules/") || $0 == "SCR/SummaryConsents.swift"
        }
        #expect(raw == rules, "use FacadeView and SealedResource")
    }

    /// An identity holds the patient's pharmacy. The directory's check of an order leaves out a restricted patient's.
    @Test func noHandlerReadsANominationOrRedactsByItself() throws {
        let readers = try paths(using: #"\bnominatedPharmacy\b"#)
        #expect(readers == ["ODS/ResourceStore+Organisations.swift"], "ask the Prescription")
        #expect(
            try paths(using: #"\bRedaction\.(?!Profile\b)"#) == [], "pass a profile to disclose")
    }
}
