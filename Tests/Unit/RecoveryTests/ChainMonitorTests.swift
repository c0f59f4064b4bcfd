import BackupRepository
import Cryptography
import Foundation
import ObjectStorage
import OutgoingHTTP
import Primitives
import Testing

@testable import RecoveryRepository

@Suite final class ChainMonitorTests {
    private let archive: Archive
    private var monitor = ChainMonitor()
    private var covered: UTCTime

    /// The schedule's point is manifest 4, and two segments follow.
    init() async throws {
        archive = try Archive()
        try await archive.extend(points: 2)
        covered = try await StoredManifest.read(4, version: nil, from: archive.bucket).manifest
            .covered
    }

    private func check() async throws -> (damage: String?, fork: ChainMonitor.Fork?) {
        try await archive.writer.synchronize(from: 4)
        let point = ChainMonitor.Point(
            sequence: 4, archiveFrom: 4, covered: covered, signers: archive.key.signers)
        let (damage, fork) = try await monitor.checkManifests(of: archive.writer, from: point)
        if let damage { return (damage, fork) }
        return (try await monitor.checkPacks(in: archive.bucket), fork)
    }

    @Test func overlaysAndTheLossOfEarlierBackupsAreNoDamage() async throws {
        archive.bucket.destroy(try await archive.packs(of: 2)[0].key)
        archive.bucket.overlay(try await archive.packs(of: 5)[0].key, nil)
        archive.bucket.overlay(ChainManifest.key(5), [1])
        let (damage, fork) = try await check()
        #expect(damage == nil && fork == nil)
    }

    @Test(arguments: [4, 5, 6] as [UInt64])
    func aManifestThatVanishesOrChangesIsNamed(sequence: UInt64) async throws {
        let key = ChainManifest.key(sequence)
        #expect(try await check().damage == nil)
        archive.bucket.destroy(key)
        #expect(try await check().damage == "\(key) has vanished from the repository")
        archive.bucket.overlay(key, [1])
        #expect(try await check().damage == "\(key) is damaged")
    }

    @Test(arguments: [4, 6] as [UInt64], [nil, -1, 0] as [Int?])
    func aPackThatIsMissingTruncatedOrAlteredIsNamed(sequence: UInt64, growth: Int?) async throws {
        let pack = try await archive.packs(of: sequence)[0]
        #expect(try await check().damage == nil)
        archive.bucket.destroy(pack.key)
        if let growth {
            archive.bucket.overlay(pack.key, Bytes(repeating: 0, count: pack.bytes + growth))
        }
        #expect(try await check().damage?.hasPrefix(pack.key) == true)
    }

    @Test func laterChecksReachThePacksThatTheFirstLeavesOut() async throws {
        for number in 0..<150 {
            try archive.shard.change([put("k\(number)", [1])])
            try await archive.segment()
        }
        archive.bucket.destroy(try await archive.packs(of: 156)[0].key)
        #expect(try await check().damage == nil)
        #expect(try await check().damage?.hasSuffix("the pack is missing") == true)
    }

    @Test func anotherPointUnderTheSameNumberIsDamage() async throws {
        covered = covered.adding(seconds: 1)
        #expect(try await check().damage?.hasSuffix("that this cluster wrote") == true)
    }

    @Test func aForkIsFoundUntilItIsRemoved() async throws {
        var other = try await archive.cutPoint()
        other.sequence = 7
        other.previous = try await StoredManifest.read(5, version: nil, from: archive.bucket).link
        archive.bucket.overlay(
            ChainManifest.key(7),
            try await SignedDocument(signing: other, with: archive.key.signing).bytes)
        let fork = try #require(try await check().fork)
        #expect(fork.earlier == 6 && fork.later == 7)
        archive.bucket.destroy(ChainManifest.key(7))
        #expect(try await !fork.exists(in: archive.bucket))
    }

    @Test func anInvalidObjectAfterTheHeadIsFound() async throws {
        archive.bucket.overlay(ChainManifest.key(500), [1])
        try await archive.writer.synchronize()
        #expect(archive.writer.invalidAfterHead == 500)
    }

    @Test func aWriterDoesNotForkAVolumeThatComesBack() async throws {
        try await withDirectory { folder in
            let (path, away) = ("\(folder)/repository", "\(folder)/away")
            func start() async throws -> ChainWriter {
                var writer = try await ChainWriter.prepare(
                    .directory(path), locking: false, retries: .immediate)
                _ = try await writer.append(
                    try await archive.cutPoint(), lock: nil, signing: archive.key.signing)
                return writer
            }
            _ = try await start()
            try FileManager.default.moveItem(atPath: path, toPath: away)
            var writer = try await start()
            try FileManager.default.removeItem(atPath: path)
            try FileManager.default.moveItem(atPath: away, toPath: path)
            _ = try await writer.append(
                try await archive.cutPoint(), lock: nil, signing: archive.key.signing)
            let chain = try await Chain(reading: writer.store, trust: Trust(), workspace: quiet)
            #expect(chain.entries.count == 2 && chain.problems.isEmpty)
        }
    }
}
