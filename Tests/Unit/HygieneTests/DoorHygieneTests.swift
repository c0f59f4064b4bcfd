import Foundation
import Testing

/// The compiler demands a policy for each view, and keeps a sealed result's content from the handlers. These tests cover
/// the ways around both (docs/decisions/0050-one-database-layer.md).
@Suite struct DoorHygieneTests {
    /// The names of a target's files whose code, without comments and literals, has the pattern.
    private func files(using pattern: String, in targets: String...) throws -> Set<String> {
        let expression = try NSRegularExpression(pattern: pattern)
        let found = try targets.flatMap(Repository().swiftFiles(ofTarget:)).filter {
            let code: String = SourceCode($0.text).lines.joined(separator: "\n")
            let whole = NSRange(location: 0, length: code.utf16.count)
            return expression.firstMatch(in: code, range: whole) != nil
        }
        return Set(found.map { URL(filePath: $0.path).deletingPathExtension().lastPathComponent })
    }

    @Test func onlyAPolicyDecidesWhatAViewShows() throws {
        let assignment = #"\b(confinement|screen|holdReads)\)? = |\b(confinement|screen)\.take\("#
        let setters = try files(using: #"(?<!let |var )(\#(assignment))"#, in: "FHIRSearch")
        #expect(setters == ["ViewPolicy"])
        let settable = #"package var (confinement|screen|holdReads)\b"#
        #expect(try files(using: settable, in: "FHIRSearch") == [])
        let defaulted = #"[(,]\s*(\w+ )?\w+: (ViewPolicy(\.\w+)?|ServerWork|FHIRAccess)\?? = "#
        #expect(try files(using: defaulted, in: "FHIRSearch", "FHIRDatabase") == [])
    }

    @Test func theServersOwnWorkStatesItsReason() throws {
        let unnamed = #"FHIRAccess\(\s*grant: \.unrestricted"#
        let makers = try files(
            using: unnamed, in: "FHIRDatabase", "FHIRServer", "FHIRAPI", "NHSAPI")
        #expect(makers == ["FHIRAccess"], "use FHIRAccess.server")
    }

    @Test func noHandlerReadsAroundTheAudit() throws {
        // The facades' sealed resources, and the scan that seals notifications.
        let below: Set<String> = [
            "FacadeView", "ResourceStore", "SubscriptionDispatcher", "SubscriptionWorker",
            "SubscriptionScan", "SubscriptionTopic", "RestHook", "NotifiedMarks", "RestoreNotice",
        ]
        let raw = #"\b(SearchView|RecordReader|with(Brief|Stored)?View|withReader|lastVersion)\b"#
        #expect(try files(using: raw, in: "FHIRServer") == below, "use withAuditedView")
        #expect(
            try files(using: #"\.replica\b(?!\.records,)"#, in: "FHIRServer")
                == ["SubscriptionDispatcher", "SubscriptionWorker"])
        #expect(
            try files(using: #"\.unscreened\b"#, in: "FHIRServer") == [
                "FacadeView", "FacadeSubscription", "ResourceStore", "ResourceStore+Disclosure",
            ])
    }

    @Test func noHandlerAuditsByHandOrChangesItsCaller() throws {
        #expect(
            try files(using: #"\bnoteRead\("#, in: "FHIRServer") == ["ResourceStore+Disclosure"])
        #expect(try files(using: #"\bRequestAudit\("#, in: "FHIRServer") == [])
        let others = #"\b(acting|Database|relaxingHolds|writing)\(|\bpassingHolds\b"#
        #expect(
            try files(using: others, in: "FHIRServer") == [
                "FHIRService", "ResourceStore", "ResourceStore+Services",
                "SubscriptionDispatcher", "SubscriptionWorker",
            ], "a handler has only the database that its caller was admitted to")
    }
}
