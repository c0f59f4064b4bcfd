import Foundation
import Testing

/// The reconciliation checks the planner, so a fault in shared logic would hide itself (docs/reference/recovery.md).
@Suite struct ReconciliationHygieneTests {
    private static let planner: [String] = [
        "Incident", #"\w*Timeline"#, "Outlier", "ArchiveWalk", "DamageScan", #"Later[A-Z]\w*"#,
        "ArchivedTransaction", #"Revert[A-Z]\w*"#, #"Replay\w*"#, "MergeReview", "Protection",
        "SubscriptionVersion", #"Exclusions(?!\.Rule)"#, "excludes",
    ]

    @Test func itSharesNoLogicWithThePlanner() throws {
        let pattern = try NSRegularExpression(
            pattern: "\\b(\(Self.planner.joined(separator: "|")))\\b")
        let files = try Repository().files(
            below: "Sources/Recovery/RecoveryTools/Reconcile", extensions: ["swift"])
        #expect(!files.isEmpty)
        for file in files {
            for line in SourceCode(file.text).lines {
                let whole = NSRange(location: 0, length: line.utf16.count)
                #expect(pattern.firstMatch(in: line, range: whole) == nil, "\(file.path): \(line)")
            }
        }
    }
}
