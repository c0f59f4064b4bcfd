import AccessModel
import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore
import RecoveryRepository
import Testing

@testable import RecoveryAnalysis
@testable import RecoveryReconciliation
@testable import RecoveryRestore
@testable import RecoveryUndo

/// A history is a list of `AUTHOR KEY VALUE`, and `eve` is excluded. A value is `-` for a deletion, `?` for damage, or
/// letters: the labels `R`, `V` and `X` (`REDACTED`), `m` for a merge, `d` for a death, `o` for an owner, and `0` for none.
@Suite struct RevertedProtectionTests {
    private let archive: Archive
    private let clean: UTCTime

    init() async throws {
        archive = try Archive(of: .fhir)
        try await archive.point()
        clean = archive.shard.now
    }

    private static func patient(_ letters: Substring) -> JSONObject {
        var tree = JSONObject()
        let labels: [JSONValue] = letters.filter(\.isUppercase).map {
            ["code": .string($0 == "X" ? "REDACTED" : "\($0)")]
        }
        if !labels.isEmpty { tree["meta"] = ["security": .array(labels)] }
        if letters.contains("m") {
            tree["link"] = [["type": "replaced-by", "other": ["reference": "Patient/b"]]]
        }
        if letters.contains("d") { tree["deceasedDateTime"] = "2020-01-01" }
        return tree
    }

    private static func letters(_ value: Bytes?) throws -> String {
        let text = String(decoding: try #require(value), as: UTF8.self)
        let marks: KeyValuePairs<String, String> = [
            "R": #""R""#, "V": #""V""#, "X": "REDACTED", "m": "Patient/b", "d": "deceased",
            "o": #""owned":true"#,
        ]
        return marks.filter { text.contains($0.value) }.map(\.key).joined()
    }

    private func write(_ history: String) throws {
        for line in history.split(separator: ",") {
            let words: [Substring] = line.split(separator: " ")
            let patient: JSONObject = Self.patient(words[2])
            let binary = BinaryProtection(
                isOwned: words[2].contains("o"), label: .init(restrictionOf: patient))
            let (key, value): (String, Bytes) =
                switch words[1] {
                case "patient": ("Patient/a", JSONValue.object(patient).serialized())
                case "binary": ("$binary/a", binary.put("a").value)
                case "base": ("$patients", (words[2] == "nhs" ? BasePatients.nhs : .other).value)
                default:
                    (
                        "$identity/a",
                        JSONValue.object(
                            JSONObject(["patient": .object(IdentityRecord.facts(of: patient))])
                        ).serialized()
                    )
                }
            try archive.shard.change(
                [
                    words[2] == "-"
                        ? .deleteRange(DeleteRangeRequest(range: .key(Bytes(key.utf8))))
                        : put(key, words[2] == "?" ? [0] : value)
                ],
                by: words[0] == "revert"
                    ? Authorship(author: "team", .revert).stored : "\(words[0])")
        }
    }

    private func scan(_ history: String) async throws -> RevertScan {
        try write(history)
        try await archive.segment()
        var scope = RecordScope(keyspace: nil, prefix: [])
        scope.actors = ActorFilter(["eve"])
        let end: UTCTime = archive.shard.now
        return try RevertScan(
            try await archive.source(.time(end)), .fhir, undoing: clean...end, scope)
    }

    @Test(arguments: [
        ("ann identity Rmd,eve identity md,ann identity ?", "Rmd"),
        ("ann identity Rmd,ann identity ?,eve identity 0", "Rmd"),
        ("ann identity Rm,eve identity Rmd,ann identity ?,ann identity Rmd", "Rm"),
        ("ann identity Rmd,eve identity ?,ann identity 0", "Rmd"),
        ("ann identity Rmd,eve identity ?,ann identity -", "Rmd"),
        ("ann identity Rmd,eve identity md,ann identity m", "Rm"),
        ("ann identity R,eve identity 0,ann identity X", "RX"),
        ("ann identity R,eve identity 0,ann identity -", ""),
        ("ann binary Ro,eve binary o,ann binary ?", "Ro"),
        ("ann binary Ro,ann binary ?,eve binary o", "Ro"),
        ("ann binary Ro,eve binary o,ann binary o", "o"),
    ])
    func anUnreadableVersionRemovesNothing(history: String, expected: String) async throws {
        let scan: RevertScan = try await scan(history)
        var value: Bytes?
        scan.protection = { value = $0.value }
        #expect(try await scan.next() == nil && scan.harms.isEmpty)
        #expect(try Self.letters(value) == expected)
    }

    @Test func aRecordWithoutAnyReadableVersionIsNamed() async throws {
        let scan: RevertScan = try await scan("ann identity ?,eve identity 0")
        #expect(try await scan.next() == nil)
        #expect(scan.harms.contains { $0.warning.contains("$identity/a") })
    }

    @Test(arguments: [
        ("ann patient RXmd,eve patient 0,ann patient 0", "RXmd"),
        ("ann identity Xmd,eve identity 0,eve patient 0,eve patient -,ann patient 0", "Xmd"),
        ("ann identity Rmd,eve identity -,ann patient 0", "Rmd"),
        ("ann patient Rd,eve patient Rd,ann patient -,eve patient 0,ann patient 0", "Rd"),
        ("ann patient V,eve patient 0,ann patient R", "V"),
        ("ann patient md,eve patient 0,ann patient d,ann patient 0", "m"),
        ("ann patient 0,eve patient md,eve patient 0,ann patient 0", ""),
        ("ann patient d,ann identity d,eve identity -,ann patient 0", ""),
    ])
    func aKeptPatientGetsItsFactsBack(history: String, expected: String) async throws {
        var step: RevertPlan.Step? = try await scan(history).next()
        let live: Record? = try archive.shard.store.makeReader().record(Bytes("Patient/a".utf8))
        #expect(try Self.letters((step?.amendment(of: live) ?? live)?.value) == expected)
    }

    @Test(
        arguments: [
            ("ann identity Rmd,eve identity 0", "", "unaccounted"),
            ("ann identity Rmd,eve identity -", "revert identity Rm", "unaccounted"),
            ("ann identity Rmd,eve identity -", "revert identity Rmd", nil),
            ("ann identity V,eve identity R", "ann identity Rd", "unaccounted"),
            ("ann identity R,eve identity 0", "revert identity R,ann identity 0", nil),
            ("ann identity R,eve identity Rd", "revert identity 0", "unaccounted"),
            ("ann identity R,eve identity Rd", "revert identity R", nil),
            ("eve identity m,ann identity 0,revert identity m", "revert identity 0", nil),
            ("eve identity ?", "", "unaccounted"),
            ("ann binary Ro,eve binary o", "", "unaccounted"),
            ("ann binary Ro,eve binary o", "revert binary Ro", nil),
            ("ann binary Ro,eve binary o,ann binary o", "", nil),
            ("eve binary o", "", "doubtful"),
            ("eve base other", "", "unaccounted"),
            ("eve base other", "revert base nhs", nil),
            ("eve base other,ann base other", "", nil),
        ] as [(String, String, String?)])
    func theReconciliationFindsWhatIsNotBack(history: String, later: String, kind: String?)
        async throws
    {
        try write(history)
        try await archive.segment()
        let task = Reconciliation(
            .init(
                .revert, clean: clean, until: archive.shard.now, rules: [.init(actor: "eve")],
                repository: ""),
            in: try await archive.chain(), identities: [archive.identity], workspace: quiet)
        try write(later)
        let account: Account = try await task.check(ShardsAsCluster([.fhir: archive.shard]))
        #expect(account.records == kind.map { [$0: 1] } ?? [:])
    }
}
