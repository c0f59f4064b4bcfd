import BackupRepository
import ObjectStorage
import Primitives
import Synchronization
import Testing

@testable import RecoveryRepository

@Suite struct PruningTests {
    /// Points 1, 4, 7 and so on, each followed by two segments. All have expired but those in `longKept`.
    private func archive(points: Int = 4, longKept: Set<Int> = []) async throws -> Archive {
        let archive = try Archive()
        for sequence in 1...3 * points {
            archive.keepSeconds = longKept.contains(sequence) ? 1 << 32 : 1
            try archive.shard.change([put("k\(sequence)", [1])])
            if sequence % 3 == 1 { try await archive.point() } else { try await archive.segment() }
        }
        return archive
    }

    @discardableResult
    private func prune(_ archive: Archive) async throws -> Pruner {
        try await Pruner(
            try await archive.chain(), identities: [], now: .now, isDryRun: false, workspace: quiet)
    }

    /// The manifests of a repository that verifies without a warning, and restores the latest state.
    private func verified(_ archive: Archive) async throws -> [UInt64] {
        let chain = try await archive.chain()
        var verifier = ChainVerifier(chain, identities: [archive.identity], workspace: quiet)
        #expect(try await verifier.verifyAll() == [])
        #expect(verifier.problems == [])
        #expect(
            try await load(try await archive.source(.latest)).records() == archive.shard.records())
        return chain.entries.map(\.sequence)
    }

    private func missing(_ archive: Archive) async throws -> [UInt64] {
        try await archive.chain().problems.filter { $0.problem.kind == .gap }.map(\.sequence)
    }

    @Test func aDifferentialPointKeepsItsFullPointButNoSegments() async throws {
        let archive = try await archive(points: 2)
        archive.keepSeconds = 1 << 32
        try await archive.differential(on: 4)
        archive.keepSeconds = 1
        try await archive.extend(points: 1)
        try await archive.updateCatalogue(interval: 1)
        try await archive.extend(points: 1)
        try await prune(archive)
        #expect(try await verified(archive) == [4, 7, 11, 12, 13])
        #expect(try await load(try await archive.source(.manifest(7))).records().count == 6)
        #expect(!archive.bucket.keys.contains { $0.hasPrefix(Catalogue.prefix) })

        try await archive.updateCatalogue(interval: 1)
        let listing = try await CatalogueListing(
            of: archive.bucket, trust: Trust(), now: .now, workspace: quiet)
        #expect(
            listing?.restorable == (try await archive.chain().restorable) && listing?.segments == 2)

        archive.bucket.destroy(ChainManifest.key(4))
        var verifier = ChainVerifier(try await archive.chain(), identities: [], workspace: quiet)
        _ = try await verifier.verifyAll()
        #expect(verifier.problems.map(\.reason) == ["its full point, manifest 4, is missing"])
    }

    @Test(arguments: 3...5 as ClosedRange<Int64>)
    func aPinKeepsEveryMomentOfItsPeriod(first: Int64) async throws {
        let archive = try await archive(points: 5)
        let times = (0...3).map { epoch.adding(seconds: first).adding(microseconds: $0 * 500_000) }
        let pin = try Pin(name: "incident", from: times.first, to: times.last)
        for _ in 0..<2 { try await pin.place(in: archive.bucket) }
        archive.bucket.overlay("pins/incident.json", nil)
        let pruned = try await prune(archive)
        #expect(pruned.pins == [pin] && pruned.manifests > 0)
        _ = try await verified(archive)
        for time in times {
            #expect(
                try await load(try await archive.source(.time(time))).records().count
                    == Int(time.seconds(since: epoch)))
        }
        await #expect(throws: BackupProblem.self) {
            try await Pin(name: "incident").place(in: archive.bucket)
        }
        #expect(try await Pin.remove(named: "incident", from: archive.bucket))
        try await prune(archive)
        #expect(try await verified(archive) == [13, 14, 15])
    }

    @Test func aDamagedPinKeepsEverything() async throws {
        let archive = try await archive()
        archive.bucket.overlay("pins/incident.json", Bytes("{".utf8))
        #expect(try await prune(archive).manifests == 0)
        let file = Bytes(
            #"{"name":"a","from":"2026-03-01T09:30:00Z","to":"2026-03-02T09:30:00Z","reason":""}"#
                .utf8)
        #expect(Pin(named: "a", file: [0xEF, 0xBB, 0xBF] + file).to != nil)
        var random = SeededGenerator(seed: 1)
        for _ in 0..<500 {
            var changed = file
            changed[Int.random(in: file.indices, using: &random)] = .random(
                in: 0...127, using: &random)
            let pin = Pin(named: "a", file: changed)
            #expect(try Pin(name: "a", from: pin.from, to: pin.to, reason: pin.reason) == pin)
        }
    }

    @Test(arguments: [false, true])
    func aRaisedKeepAppliesToEarlierBackupsUntilItIsLowered(isPointStored: Bool) async throws {
        let archive = try await archive(longKept: isPointStored ? [10, 11, 12] : [])
        if !isPointStored {
            try await KeepNotice(pointSeconds: 1 << 31, segmentSeconds: nil).announce(
                replacing: nil, in: archive.bucket, now: epoch)
        }
        #expect(try await prune(archive).manifests == 0)
        (archive.keepSeconds, archive.shard.now) = (1, epoch.adding(seconds: 600))
        try await archive.extend(points: 1)
        #expect(try await prune(archive).manifests == (isPointStored ? 9 : 12))
    }

    @Test func whatFollowsTheLastFullPointStays() async throws {
        let archive = try await archive(points: 2)
        try await archive.differential(on: 4)
        try await archive.segment()
        try await prune(archive)
        #expect(try await verified(archive) == [4, 5, 6, 7, 8])
    }

    @Test func theCatalogueDoesNotBridgePrunedPoints() async throws {
        let archive = try Archive()
        try await archive.point()
        archive.keepSeconds = 1
        try await archive.extend(points: 3)
        try await prune(archive)
        try await archive.updateCatalogue(interval: 1)
        let periods = try await archive.chain().restorable
        let listing = try await CatalogueListing(
            of: archive.bucket, trust: Trust(), now: .now, workspace: quiet)
        #expect(periods.count == 2 && listing?.restorable == periods)
    }

    @Test func aLongKeptPointStaysAlone() async throws {
        let archive = try await archive(longKept: [4])
        let pruned = try await prune(archive)
        #expect(pruned.keptPoint == 4 && pruned.verifiedPoint == 10 && pruned.manifests == 8)
        #expect(try await verified(archive) == [4, 10, 11, 12])
        #expect(try await load(try await archive.source(.manifest(4))).records().count == 4)
        try await archive.extend(points: 1)
        try await prune(archive)
        #expect(try await verified(archive) == [4, 13, 14, 15])
    }

    @Test func aLegalHoldKeepsWhatItsBackupNeeds() async throws {
        let archive = try await archive()
        let held = try await [archive.packs(of: 1)[0].key, archive.packs(of: 5)[0].key]
        archive.bucket.legalHolds.withLock { $0 = Set(held) }
        let pruned = try await prune(archive)
        #expect(pruned.locked == 2 && pruned.failures == [])
        #expect(try await verified(archive) == [1, 4, 5, 10, 11, 12])
        #expect(try await load(try await archive.source(.manifest(5))).records().count == 5)
        archive.bucket.legalHolds.withLock { $0 = [] }
        try await prune(archive)
        #expect(try await verified(archive) == [10, 11, 12])
    }

    @Test(arguments: [1, 2, 5, 6, 8, 9] as [UInt64])
    func aRefusedDeletionLeavesAValidChain(refused: UInt64) async throws {
        let archive = try await archive(longKept: [4])
        archive.bucket.legalHolds.withLock { $0 = [ChainManifest.key(refused)] }
        archive.bucket.showsLegalHolds.store(false, ordering: .relaxed)
        #expect(try await prune(archive).failures.count == 1)
        let kept = refused < 4 ? Array(refused...4) : Array(4...refused)
        #expect(try await verified(archive) == kept + [10, 11, 12])
    }

    @Test(arguments: [[1], [7], [1, 7]] as [[UInt64]])
    func theLossOfALongKeptPointIsNotTakenForPruning(lost: [UInt64]) async throws {
        let archive = try await archive(longKept: [1, 7])
        try await prune(archive)
        #expect(try await verified(archive) == [1, 7, 10, 11, 12])
        for sequence in lost { archive.bucket.destroy(ChainManifest.key(sequence)) }
        #expect(try await missing(archive) == lost.suffix(1))
    }

    @Test func theLossOfAnExpiredManifestThatLaterOnesNeedIsAGap() async throws {
        for lost in [10, 11] as [UInt64] {
            let archive = try await archive(longKept: [1, 12])
            archive.keepSeconds = 1
            try await archive.segment()
            try await prune(archive)
            archive.bucket.destroy(ChainManifest.key(lost))
            #expect(try await missing(archive) == [lost])
        }
    }

    @Test(arguments: 0..<8 as Range<UInt64>)
    func everyUnexpiredManifestStillRestores(seed: UInt64) async throws {
        var random = SeededGenerator(seed: seed)
        let longKept = Set((1...18).filter { _ in Int.random(in: 0..<5, using: &random) == 0 })
            // The last point and segment would extend all the others.
            .subtracting([16, 18])
        let archive = try await archive(points: 6, longKept: longKept)
        try await prune(archive)
        let needed = longKept.union([18]).flatMap { ($0 - ($0 - 1) % 3)...$0 }
        #expect(try await verified(archive) == Set(needed).sorted().map(UInt64.init))
        for sequence in longKept {
            let source = try await archive.source(.manifest(UInt64(sequence)))
            #expect(try await load(source).records().count == sequence)
        }
    }
}
