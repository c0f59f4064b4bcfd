import BackupRepository
import Cryptography
import ObjectStorage
import Primitives
import RecordStore
import Synchronization
import Testing

@testable import RecoveryRepository

@Suite struct CatalogueTests {
    /// Points 1, 4, 7 and so on, each followed by two segments.
    private func archive(points: Int) async throws -> Archive {
        let archive = try Archive()
        try await archive.extend(points: points)
        try await archive.updateCatalogue(interval: 4)
        return archive
    }

    private func read(_ archive: Archive, _ target: RestoreTarget, trust: Trust = Trust())
        async throws -> [UInt64]
    {
        try await Chain.read(archive.bucket, for: target.period, trust: trust, workspace: quiet)
            .entries.map(\.sequence)
    }

    private func list(_ archive: Archive, trust: Trust = Trust()) async throws -> CatalogueListing?
    {
        try await CatalogueListing(of: archive.bucket, trust: trust, now: .now, workspace: quiet)
    }

    @Test func theReadsDoNotGrowWithTheSegments() async throws {
        var reads: [Int] = []
        for segments in [8, 80] {
            let archive = try await archive(points: 1)
            for _ in 0..<segments { try await archive.segment() }
            try await archive.extend(points: 1)
            try await archive.updateCatalogue(interval: 4)
            try await archive.segment()
            archive.bucket.reads.store(0, ordering: .relaxed)
            #expect(try await read(archive, .latest).count == 5)
            #expect(try await list(archive)?.segments == segments + 5)
            reads.append(archive.bucket.reads.load(ordering: .relaxed))
        }
        #expect(reads[0] == reads[1])
    }

    @Test func aProblemMakesTheReaderReadEverything() async throws {
        let archive = try await archive(points: 3)
        try await archive.extend(points: 1)
        #expect(try await read(archive, .latest) == [4] + Array(7...12))
        #expect(try await read(archive, .time(epoch)) == Array(1...12))
        archive.bucket.destroy(ChainManifest.key(11))
        #expect(try await read(archive, .latest) == Array(1...10) + [12])
        #expect(try await list(archive) == nil)
    }

    @Test func aGapSplitsThePeriods() async throws {
        let archive = try Archive()
        try await archive.extend(points: 1)
        for _ in 0..<2 { try archive.shard.change([put("unarchived", [1])]) }
        archive.position = archive.shard.store.revision
        try await archive.extend(points: 2)
        try await archive.updateCatalogue(interval: 1)
        let periods = try await archive.chain().restorable
        #expect(periods.count == 2)
        #expect(try await list(archive)?.restorable == periods)
    }

    @Test func anUntrustedCatalogueIsPassedOver() async throws {
        let archive = try await archive(points: 2)
        let (signer, time) = (archive.key.signer, archive.shard.now.adding(seconds: 1))
        try archive.shard.change([put("a", [1])])
        try await archive.extend(points: 2)
        try await archive.updateCatalogue(interval: 4)
        #expect(
            try await read(archive, .latest, trust: Trust(trustedBefore: time)) == [1, 4, 5, 6])
        archive.bucket.overlay(Catalogue.key(14), Bytes("{}".utf8))
        try await archive.segment()
        archive.key = try SigningKey(seed: Bytes(repeating: 1, count: 32))
        try await archive.updateCatalogue(interval: 1)
        let found = try await Trust(signers: [signer]).catalogue(in: archive.bucket)
        #expect(found?.head?.sequence == 12)
    }
}
