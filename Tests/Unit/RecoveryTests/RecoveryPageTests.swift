import BackupRepository
import Primitives
import Testing

@testable import RecoveryAnalysis
@testable import RecoveryUndo
@testable import RecoveryRepository

@Suite struct RecoveryPageTests {
    /// As release 0.4.0 writes it.
    private static let planText: String = """
        {"format": "spine-recovery-plan", "formatVersion": 1, "created": "2026-03-01T10:00:00Z",
        "method": "revert", "cluster": "ab", "repository": "/backups", "signers": [], "distrusted": [],
        "manifestSha256": "", "clean": "2026-03-01T09:00:00Z", "until": "2026-03-01T10:00:00Z",
        "lastWrite": "2026-03-01T10:00:00Z", "exclusions": [{"actor": "<i>", "from": "2026-03-01T09:30:00Z"}],
        "damage": [], "keyspaces": [], "restoresUsers": false, "needsEncryption": false, "expected": [],
        "impactSha256": "", "newRepository": "", "recipients": [], "keepSeconds": 60, "warnings": ["<i>"]}
        """

    private func at(_ seconds: UInt64) -> UTCTime { UTCTime(microseconds: seconds * 1_000_000) }

    /// Four intervals, from second 100 to second 140.
    private func timeline(of name: String) -> AuthorTimeline {
        let author = AuthorTimeline.Author(
            name: name, isRecovery: false, writes: [1, 0, 900, 0], deletions: [0, 0, 100, 0])
        return AuthorTimeline(from: at(100), to: at(139), intervalSeconds: 10, authors: [author])
    }

    @Test func everyInputStaysText() throws {
        let plan = try RecoveryPlan(parsing: Bytes(Self.planText.utf8), named: "plan.json")
        var page = RecoveryPage(.check, of: plan, planSha256: "<i>")
        page.verdict = "<i>"
        page.timeline = timeline(of: "</svg><i>\u{202E}")
        page.account = [(name: "<i>", count: 41)]
        page.remaining = [(name: "<i>", count: 42)]
        page.facts = [(name: "<i>", values: ["<i>"])]
        let html: String = page.html
        #expect(!html.contains("<i>") && !html.unicodeScalars.contains("\u{202E}"))
        #expect(
            html.contains("&#60;/svg&#62;") && html.contains("<td>41") && html.contains("<b>42</b>")
        )
        #expect(html.contains("writes 901, deletions 100, highest bar 1000"))
    }

    @Test func exclusionsAreDrawnOnTheirAuthorsRowAndWithinTheChart() {
        let thief: AuthorTimeline = timeline(of: "thief")
        let cases: [(Exclusions.Rule, [ClosedRange<Double>])] = [
            (.init(actor: "thief", from: at(110), to: at(120)), [240...480]),
            (.init(actor: "thief", from: at(50)), [0...960]),
            (.init(from: at(130), to: at(900)), [720...960]),
            (.init(from: at(140), to: at(140)), [958...960]),
            (.init(actor: "clerk"), []), (.init(to: at(99)), []), (.init(from: at(141)), []),
        ]
        for (rule, spans) in cases {
            #expect(
                TimelineChart(thief, excluding: [rule]).excludedSpans(of: thief.authors[0]) == spans
            )
        }
    }

    @Test func manyExcludedTransactionsOfNoAuthorAreOneSpan() {
        let unnamed: AuthorTimeline = timeline(of: AuthorTimeline.unnamed)
        let rule = Exclusions.Rule(actor: "", from: at(110), to: at(110))
        let chart = TimelineChart(unnamed, excluding: Array(repeating: rule, count: 1_000))
        #expect(chart.excludedSpans(of: unnamed.authors[0]) == [240...242])
    }

    @Test func oneChangeBesideAMillionIsVisible() {
        let heights: [Double] = [0, 1, 5e5, 1e6].map { TimelineChart.barHeight($0, peak: 1e6) }
        #expect(heights == [0, 2, 18, 36])
    }

    @Test(arguments: [
        (#""cluster": "ab","#, #""cluster": "ab";"#, "line 2"),
        (#""cluster": "ab","#, "", "field cluster is missing"),
        (#""actor": "<i>""#, #""actor": 7"#, "field exclusions[0].actor must be a string"),
        (#""signers": []"#, #""signers": "all""#, "field signers must be an array"),
        (
            #""keepSeconds": 60"#, #""keepSeconds": "60""#,
            "field keepSeconds must be a whole number"
        ),
        (#""revert""#, #""undo""#, "field method is invalid"),
        ("09:30:00Z", "half past nine", "field exclusions[0].from is invalid"),
    ])
    func aDamagedPlanNamesThePlaceHoweverItIsSaved(old: String, new: String, place: String) {
        let text: String = Self.planText.replacing(old, with: new)
        let saved: String = "\u{FEFF}" + text.replacing("\n", with: "\r\n")

        let messages: [String] = [Bytes(text.utf8), Bytes(saved.utf8)].map { file in
            do {
                let _: RecoveryPlan = try SignedDocument.decode(
                    file, format: "spine-recovery-plan", versions: 1...1, named: "plan.json")
                return "accepted"
            } catch { return "\(error)" }
        }
        #expect(Set(messages).count == 1 && messages[0].contains(place), "\(messages)")
    }
}
