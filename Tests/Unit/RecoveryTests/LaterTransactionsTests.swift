import BackupRepository
import ObjectStorage
import Primitives
import RecordModel
import Synchronization
import Testing

@testable import RecoveryAnalysis
@testable import RecoveryRepository
@testable import RecoveryRestore

/// Manifest 1 is a point, and segment N has revision N. `ArchiveModel` covers shards and re-created keyspaces.
@Suite struct LaterTransactionsTests {
    private let archive: Archive

    init() async throws {
        archive = try Archive()
        try await archive.point()
        for value: UInt8 in 2...5 {
            try archive.shard.change([put("b", [value]), put("a", [value])], by: "ann")
            try await archive.segment()
        }
    }

    private func later(_ target: RestoreTarget, _ trust: Trust = Trust()) async throws
        -> LaterTransactions
    {
        let (chain, identities) = (try await archive.chain(trust), [archive.identity])
        return try await LaterReader(identities: identities, workspace: quiet).transactions(
            after: try await RestorePlan(target, in: chain, identities: identities), in: chain)
    }

    /// Negative if untrusted.
    private func revisions(_ later: LaterTransactions) async throws -> [Int64] {
        var found: [Int64] = []
        try await later.forEach { found.append($0.revision.rawValue * ($0.isTrusted ? 1 : -1)) }
        #expect(later.count == found.count)
        return found
    }

    @Test(arguments: [
        RestoreTarget.time(epoch.adding(seconds: 2)), .revision(.default, Revision(3)),
        .manifest(3),
    ])
    func theyStartExactlyAfterTheRestore(target: RestoreTarget) async throws {
        let later = try await later(target)
        #expect(try await revisions(later) == [4, 5])
        #expect(later.gaps.isEmpty && later.end == archive.shard.now)
        try await later.forEach { each in
            #expect(each.actor == "ann" && each.changes.map(\.after.key) == [[98], [97]])
            #expect(each.changes[0].before?.modRevision.next == each.revision)
        }
    }

    @Test(arguments: [RestoreTarget.latest, .time(epoch.adding(seconds: 4))])
    func noPackIsReadIfNothingIsLater(target: RestoreTarget) async throws {
        let (chain, identities) = (try await archive.chain(), [archive.identity])
        let plan = try await RestorePlan(target, in: chain, identities: identities)
        archive.bucket.reads.store(0, ordering: .relaxed)
        let later = try await LaterReader(identities: identities, workspace: quiet).transactions(
            after: plan, in: chain)
        let reads = archive.bucket.reads.load(ordering: .relaxed)
        #expect(later.count == 0 && later.gaps.isEmpty && reads == 1)
    }

    @Test func oneWalkServesEveryLaterStartUntilTheArchiveGrows() async throws {
        let reader = LaterReader(identities: [archive.identity], workspace: quiet)
        var chain: Chain = try await archive.chain()
        func found(after seconds: Int64, through horizon: UTCTime? = nil) async throws -> [Int64] {
            try await revisions(
                reader.transactions(
                    after: epoch.adding(seconds: seconds), in: chain, through: horizon))
        }
        #expect(try await found(after: 1) == [3, 4, 5])
        archive.bucket.reads.store(0, ordering: .relaxed)
        #expect(try await found(after: 1) == [3, 4, 5])
        #expect(try await found(after: 3) == [5])
        #expect(
            try await revisions(
                reader.transactions(after: epoch.adding(seconds: 1), in: chain, only: [.fhir]))
                == [])
        let reads: Int = archive.bucket.reads.load(ordering: .relaxed)
        #expect(reader.walks == 1 && reads == 0)

        let end: UTCTime = archive.shard.now
        try archive.shard.change([put("a", [6])], by: "ann")
        try await archive.segment()
        chain = try await archive.chain()
        #expect(try await found(after: 3, through: end) == [5] && reader.walks == 1)
        #expect(try await found(after: 3) == [5, 6] && reader.walks == 2)
        #expect(try await found(after: 2) == [4, 5, 6] && reader.walks == 3)
    }

    @Test func manifestsAfterTheBreakInAreUntrusted() async throws {
        let trust = Trust(trustedBefore: epoch.adding(seconds: 3))
        #expect(try await revisions(later(.manifest(2), trust)) == [3, -4, -5])
        #expect(try await later(.latest, trust).untrustedCount == 2)
    }

    @Test func aForkIsAGap() async throws {
        let forged = try Archive()
        try await forged.extend(points: 2)
        let key = ChainManifest.key(6)
        if case .bytes(let bytes) = forged.bucket.read(key, version: nil, limit: .max) {
            archive.bucket.overlay(key, bytes)
        }
        let later = try await later(.latest, Trust(trustedBefore: epoch.adding(seconds: 3)))
        #expect(try await revisions(later) == [-4, -5])
        #expect(later.gaps.map { $0.reason.contains("fork") } == [true])
    }

    @Test(arguments: [true, false], [true, false])
    func aLaterPointBridgesDamageUnlessItIsCompacted(isPack: Bool, compacts: Bool) async throws {
        let lost = isPack ? try await archive.packs(of: 4)[0].key : ChainManifest.key(4)
        archive.bucket.destroy(lost)
        let broken = try await later(.manifest(2))
        #expect(try await revisions(broken) == [3])
        #expect(broken.gaps.map { $0.reason.contains(lost) } == [true])
        if compacts { try archive.shard.run(.compact(through: Revision(5))) }
        try await archive.point()
        let bridged = try await later(.manifest(2))
        #expect(try await revisions(bridged) == (compacts ? [3, 5] : [3, 4, 5]))
        #expect(bridged.gaps.map(\.keyspace) == (compacts ? ["default"] : []))
    }

    @Test func aLargeTransactionComesInMarkedPieces() async throws {
        let sorter = TransactionSorter(scratch: quiet.scratch, pieceBytes: 1)
        let cursor = try RowCursor(try await archive.source(.manifest(2)), .default)
        while let row = try await cursor.next() {
            try sorter.add(row, after: nil, in: .default, isTrusted: true)
        }
        var marks: [Bool] = []
        try await sorter.forEach { marks.append($0.isPartial) }
        #expect(marks == [true, true])
    }

    @Test func exclusionsAreParsed() throws {
        var random = SeededGenerator(seed: 57)
        for _ in 0..<200 {
            let actor = [nil, "ann", "jwt:a..b@example.org"][random.below(3)]
            var ends: [UTCTime?] = [
                epoch, epoch.adding(microseconds: Int64(random.below(1 << 40))),
            ]
            if case let open = random.below(4), open < 2 { ends[open] = nil }
            let period = ends.map { $0?.description ?? "" }.joined(separator: "..")
            let rule = try Exclusions.Rule(parsing: (actor.map { $0 + "@" } ?? "") + period)
            #expect(rule.actor == actor && [rule.from, rule.to] == ends)
        }
        for text in [
            "", "..", "ann", "ann@..", "@\(epoch)..", "\(epoch)", "x..",
            "\(epoch.adding(seconds: 1))..\(epoch)",
        ] {
            #expect(throws: BackupProblem.self) { try Exclusions.Rule(parsing: text) }
        }
    }
}
