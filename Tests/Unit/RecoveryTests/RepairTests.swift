import BackupRepository
import ObjectStorage
import Primitives
import Testing

@testable import RecoveryRepository
@testable import RecoveryRestore

/// A repository that has lost objects: what readers say, what still restores, and what a copy brings back.
@Suite struct RepairTests {
    private let archive: Archive
    private let copy = MemoryBucket()

    /// Full points 1 and 4, and differential point 7, each followed by two segments. All have expired.
    init() async throws {
        archive = try Archive()
        archive.keepSeconds = 1
        try await archive.extend(points: 2)
        try await archive.differential(on: 4)
        for value in [2, 3] as Bytes {
            try archive.shard.change([put("later", [value])])
            try await archive.segment()
        }
        try await archive.updateCatalogue(interval: 1)
        _ = try await RepositoryCopy(
            from: archive.bucket, to: ChainWriter(store: copy), trust: Trust(), lockMode: nil,
            now: .now, workspace: quiet)
    }

    private func repair() async throws -> RepositoryRepair {
        try await RepositoryRepair(
            of: archive.bucket, from: copy, trust: Trust(), lockMode: nil, now: .now,
            workspace: quiet)
    }

    private func latest() async throws -> Chain {
        try await Chain.read(archive.bucket, for: .latest, trust: Trust(), workspace: quiet)
    }

    private func damage(_ key: String, isAltered: Bool = false) {
        archive.bucket.destroy(key)
        if isAltered { archive.bucket.overlay(key, [1]) }
    }

    @Test func theLossOfTheNewestManifestsIsReported() async throws {
        for _ in 0..<2 { try await archive.segment() }
        try await archive.updateCatalogue(interval: 1)
        #expect(try await latest().lostTail == nil)
        damage(ChainManifest.key(11))
        #expect(try await latest().warnings.contains { $0.contains("names manifest 11") })
        #expect(
            try await CatalogueListing(
                of: archive.bucket, trust: Trust(), now: .now, workspace: quiet) == nil)
        var verifier = ChainVerifier(try await archive.chain(), identities: [], workspace: quiet)
        _ = try await verifier.verifyAll()
        #expect(verifier.problems.map(\.kind) == [.missing])
        #expect(try await repair().problems.count == 1)
    }

    @Test(
        arguments: [4, 7] as [UInt64], [(false, false), (false, true), (true, false), (true, true)])
    func aRestorePassesADamagedPoint(point: UInt64, how: (isPack: Bool, isAltered: Bool))
        async throws
    {
        let pack = try await archive.packs(of: point)[0].key
        damage(how.isPack ? pack : ChainManifest.key(point), isAltered: how.isAltered)
        let (chain, keys) = (try await latest(), [archive.identity])
        for target in [RestoreTarget.latest, .time(archive.shard.now)] {
            let plan = try await RestorePlan(target, in: chain, identities: keys)
            #expect(
                plan.point.sequence == point - 3 && plan.warnings.count + chain.problems.count == 1)
            let source = try await ChainSource(plan, in: chain, identities: keys, workspace: quiet)
            #expect(try await load(source).records() == archive.shard.records())
        }
    }

    @Test(arguments: [1, 4, 9] as [UInt64])
    func aRepairUndoesAnyDamageButNotPruning(seed: UInt64) async throws {
        _ = try await Pruner(
            try await archive.chain(), identities: [], now: .now, isDryRun: false, workspace: quiet)
        var random = SeededGenerator(seed: seed)
        let keys = archive.bucket.keys
        let lost = keys.filter { !$0.hasPrefix(Catalogue.prefix) }.shuffled(using: &random).prefix(
            Int(seed) + 3)
        for key in lost { damage(key, isAltered: .random(using: &random)) }
        let (first, second) = (try await repair(), try await repair())
        #expect(first.manifests + first.packs == lost.count && first.problems == [])
        #expect(second.manifests + second.packs == 0 && archive.bucket.keys == keys)
        #expect(
            try await load(try await archive.source(.latest)).records() == archive.shard.records())
    }

    @Test func damageInBothIsReported() async throws {
        let pack = try await archive.packs(of: 8)[0].key
        damage(pack)
        copy.destroy(pack)
        #expect(try await repair().problems == ["\(pack): the pack is missing"])
    }

    @Test func aRepositoryThatWentOnDifferentlyIsLeftAlone() async throws {
        for sequence in [8, 9] as [UInt64] { damage(ChainManifest.key(sequence)) }
        archive.writer = ChainWriter(store: archive.bucket)
        try await archive.writer.synchronize()
        try await archive.point()
        let keys = archive.bucket.keys
        await #expect(throws: BackupProblem.self) { try await repair() }
        #expect(archive.bucket.keys == keys)
    }
}
