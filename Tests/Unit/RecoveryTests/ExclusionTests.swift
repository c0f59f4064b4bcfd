import AccessModel
import BackupRepository
import FHIRSearch
import Primitives
import RecordModel
import Synchronization
import Testing

@testable import RecoveryAnalysis
@testable import RecoveryRepository
@testable import RecoveryUndo

/// Writes are a second apart, and the first has revision 2.
@Suite struct ExclusionTests {
    private let archive: Archive
    private let clean: UTCTime

    init() async throws {
        archive = try Archive()
        try await archive.point()
        try archive.shard.change(["a", "b", "c"].map { put($0, [0]) }, by: "ann")
        try await archive.segment()
        clean = archive.shard.now
    }

    @discardableResult
    private func write(_ key: String, _ value: UInt8, by actor: String?) throws -> UTCTime {
        try archive.shard.change([put(key, [value])], by: actor)
        return archive.shard.now
    }

    private func later() async throws -> LaterTransactions {
        try await archive.segment()
        return try await LaterReader(
            identities: [archive.identity],
            workspace: quiet
        ).transactions(after: clean, in: try await archive.chain())
    }

    /// The values of the keys afterwards, and the listed keys.
    private func revert(_ rules: [Exclusions.Rule]) async throws -> ([UInt8], [String]) {
        try await archive.segment()
        let plan = try await RevertPlan(
            undoing: clean.adding(microseconds: 1)...archive.shard.now,
            of: try await archive.source(.latest),
            selection: RecordScope(keyspace: nil, prefix: []),
            excluding: Exclusions(rules), cluster: 1, isRestored: false, keyspaces: nil,
            clients: [.default: ShardRecords(archive.shard)], workspace: quiet)
        try await plan.apply { _ in }
        var listed: [String] = []
        try plan.forEachListed { _, key, _ in listed.append(String(decoding: key, as: UTF8.self)) }
        return (try archive.shard.records().flatMap(\.value), listed)
    }

    @Test func honestWritesBetweenTwoForgeriesStand() async throws {
        let first = try write("a", 1, by: "doctor")
        try write("b", 2, by: "doctor")
        try write("b", 3, by: "pharmacy")
        let second = try write("c", 4, by: "doctor")
        let (values, listed) = try await revert(
            [first, second].map { .init(actor: "doctor", from: $0, to: $0) })
        #expect(values == [0, 3, 0] && listed.isEmpty)
    }

    @Test func aWriteThatBuiltOnAForgeryIsListed() async throws {
        for key in ["a", "b"] {
            try write(key, 1, by: "mallory")
            try write(key, 2, by: "ann")
        }
        try write("b", 3, by: "mallory")
        let (values, listed) = try await revert([.init(actor: "mallory")])
        #expect(values == [2, 2, 0] && listed == ["a", "b"])
    }

    @Test func anEarlierRevertStaysUnlessItsAuthorIsNamed() async throws {
        let forged = try write("a", 1, by: "mallory")
        _ = try await revert([.init(actor: "mallory")])
        try write("b", 2, by: Authorship(author: "eve", .revert).stored)
        #expect(try await revert([.init(from: forged.adding(microseconds: 1))]).0 == [0, 2, 0])
        #expect(try await revert([.init(actor: "eve")]).0 == [0, 0, 0])
    }

    @Test func aForgeryThatAnEarlierRevertBroughtBackIsUndone() async throws {
        try write("a", 1, by: "mallory")
        try write("a", 2, by: "eve")
        #expect(try await revert([.init(actor: "eve")]).0 == [1, 0, 0])
        #expect(try await revert([.init(actor: "mallory")]).0 == [0, 0, 0])
    }

    @Test func aReplayedVersionCountsAtItsOriginalTime() async throws {
        let origin = Authorship.Origin(revision: Revision(3), time: try write("a", 1, by: "ann"))
        let replayed = try write(
            "b", 2, by: Authorship(author: "ann", .replay(origin, first: origin)).stored)
        #expect(try await revert([.init(actor: "ann", from: replayed)]).0 == [1, 2, 0])
        #expect(try await revert([.init(actor: "ann", to: origin.time)]).0 == [0, 0, 0])
    }

    @Test func aReplayListsEveryKeyThatItSetsAside() async throws {
        try archive.shard.change([put("a", [1]), put("b", [1])], by: "ann")
        try write("c", 1, by: "mallory")
        let replay = try await Replay(
            try await later(), until: nil, excluding: Exclusions([.init(actor: "mallory")]),
            workspace: quiet)
        try write("a", 0, by: Authorship(author: "team", .revert).stored)
        try write("a", 2, by: "bob")
        try await replay.apply(
            clients: [.default: ShardRecords(archive.shard)], review: ImpactReport(workspace: quiet)
        )
        var listed: [Bytes] = []
        try replay.forEachSetAside { _, key, _ in listed.append(key) }
        #expect(listed == [[0x61], [0x62]])
    }

    @Test func transactionsAndAuditEntriesResolveToCommits() async throws {
        let commits: [UTCTime] = try (1...3).map { try write("a", $0, by: "mallory") }
        let log: [AuditEntry] = commits.enumerated().map { index, time in
            var entry = AuditEntry(
                .write, actor: "mallory", operation: "KV/Put", keyspace: .default)
            (entry.time, entry.keys) = (time.adding(microseconds: 3_000), [.key([0x61])])
            entry.outcome = "revision \(index + 3)"
            return entry
        }
        let transactions: LaterTransactions = try await later()
        let said = Mutex<[String]>([])
        let workspace = Workspace { line in said.withLock { $0.append(line) } }
        func excluded(_ given: Exclusions, hasLog: Bool = true) async throws -> [Int64] {
            let resolved = try await ExclusionResolver(given, workspace: workspace).resolve(
                among: transactions.forEach
            ) { filter, visit in
                guard hasLog else { throw BackupProblem(.missing, "no log") }
                log.filter(filter.matches).forEach(visit)
            }
            var found: [Int64] = []
            try await transactions.forEach {
                #expect(resolved.excludes($0) == resolved.excludes(actor: $0.actor, at: $0.time))
                if resolved.excludes($0) { found.append($0.revision.rawValue) }
            }
            return found
        }
        let audited = Exclusions([.init(actor: "mallory", from: log[1].time, to: log[2].time)])
        #expect(try await excluded(audited) == [4, 5])
        #expect(try await excluded(audited, hasLog: false) == [5])
        #expect(said.withLock { $0.last }?.contains("--exclude-transaction default@4") == true)
        #expect(try await excluded(Exclusions([.init(actor: "mallory", from: commits[2])])) == [5])
        #expect(
            try await excluded(Exclusions(list: "# forged\r\ndefault@3\n\nmallory@\(log[2].time)"))
                == [3, 5])
        for unknown in ["default@9", "mallory@\(commits[0])"] {
            await #expect(throws: BackupProblem.self) {
                try await excluded(Exclusions(list: unknown))
            }
            #expect(throws: BackupProblem.self) { try Exclusions(list: unknown).requireResolved() }
        }
        let named = try await Exclusions(list: "default@4").resolved(
            in: try await archive.chain(),
            reader: LaterReader(identities: [archive.identity], workspace: quiet), workspace: quiet)
        #expect(named.rules.map(\.from) == [commits[1]])
    }

    @Test func aListIsParsedWholeOrRejected() {
        var random = SeededGenerator(seed: 79)
        let good: [String] = ["fhir@7", " a@b@\(epoch) "]
        let bad: [String] = [
            "fhir@0", "fhir@", "@7", "fhir", "@\(epoch)", "a@b@7", "fhir@7 fhir@8",
        ]
        for _ in 0..<200 {
            let lines: [String] = (0..<3).compactMap { _ in
                (good + good + good + bad).randomElement(using: &random)
            }
            let parsed = try? Exclusions(list: lines.joined(separator: "\n"))
            let count: Int? = parsed.map { $0.rules.count + $0.entries.count }
            #expect(count == (lines.allSatisfy(good.contains) ? 3 : nil), "\(lines)")
        }
    }
}
