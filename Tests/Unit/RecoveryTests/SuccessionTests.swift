import Synchronization
import BackupRepository
import Cryptography
import ObjectStorage
import Primitives
import Testing

@testable import RecoveryRepository

@Suite struct SuccessionTests {
    private let archive: Archive
    /// They have signed the manifests 1 to 3, 4 to 7, and 8 to 11. The points are 1, 5 and 9.
    private var keys: [SigningKey]

    init() async throws {
        archive = try Archive()
        archive.keepSeconds = 100
        keys = [archive.key]
        try await archive.extend(points: 1)
        for _ in 0..<2 {
            archive.key = try archive.key.successor(at: archive.shard.now)
            keys.append(archive.key)
            try archive.shard.change([put("rotated", [1])])
            try await archive.segment()
            try await archive.extend(points: 1)
        }
    }

    private func chain(
        _ key: Int, distrusted: [Signer: UTCTime] = [:], in bucket: MemoryBucket? = nil
    ) async throws -> Chain {
        try await Chain(
            reading: bucket ?? archive.bucket,
            trust: Trust(signers: [keys[key].signer], distrusted: distrusted), workspace: quiet)
    }

    @Test(arguments: 0...2) func anyKeyVerifiesTheChainItsCopyAndWhatPruningLeaves(key: Int)
        async throws
    {
        let (copy, trust) = (MemoryBucket(), Trust(signers: [keys[key].signer]))
        try await archive.updateCatalogue(interval: 1)
        _ = try await RepositoryCopy(
            from: archive.bucket, to: ChainWriter(store: copy), trust: trust, lockMode: nil,
            now: epoch, workspace: quiet)
        for bucket in [archive.bucket, copy] {
            let whole = try await chain(key, in: bucket)
            #expect(whole.problems.isEmpty && whole.warnings == [])
            #expect(
                whole.segments(of: whole.spans[0]).map(\.sequence) == [2, 3, 4, 6, 7, 8, 10, 11])
            #expect(
                try await CatalogueListing(of: bucket, trust: trust, now: epoch, workspace: quiet)?
                    .restorable == whole.restorable)
        }
        _ = try await Pruner(
            try await chain(key), identities: [], now: .now, isDryRun: false, workspace: quiet)
        #expect(try await chain(key).entries.map(\.sequence) == [9, 10, 11])
        #expect(try await SuccessionObject.list(in: archive.bucket).map(\.sequence) == [9])
    }

    @Test(arguments: 0...2) func aReplacedKeyCannotExtendTheChain(key: Int) async throws {
        archive.key = keys[1]
        try await archive.point()
        #expect(try await chain(key).problems.map(\.sequence) == [12])
    }

    @Test func aReplacedKeyCannotPoseAsTheLatestUnderAFreeNumber() async throws {
        var forged = try await StoredManifest.read(1, version: nil, from: archive.bucket).manifest
        archive.bucket.clock.withLock { $0 = epoch.adding(seconds: 9_000) }
        for (seconds, isRejected) in [(1, false), (9_000, true)] {
            forged.covered = epoch.adding(seconds: Int64(seconds))
            for sequence: UInt64 in 1...3 { archive.bucket.destroy(ChainManifest.key(sequence)) }
            archive.bucket.overlay(
                ChainManifest.key(1),
                try await SignedDocument(signing: forged, with: keys[0].signing).bytes)
            let read = try await chain(2)
            #expect(
                isRejected
                    ? read.entries[0].sequence == 4
                    : read.warnings.contains { $0.contains("--distrust") })
        }
    }

    @Test func aThiefsSuccessorIsNeverFollowed() async throws {
        try archive.shard.change([put("forged", [1])])
        archive.key = try keys[0].successor(at: epoch)
        try await archive.point()
        #expect(try await chain(2).problems.map(\.sequence) == [12])
        #expect(try await chain(0).entries.map(\.sequence) == [1, 2, 3])
        #expect(try await chain(0).warnings.contains { $0.contains("several successors") })
        #expect(
            try await chain(0, distrusted: [keys[0].signer: archive.shard.now]).problems.map(
                \.sequence) == [12])
    }

    @Test func aThiefCannotRetireAKeyEarly() async throws {
        let (thief, draft) = (try keys[1].successor(at: epoch), try await archive.cutPoint())
        archive.bucket.destroy(ChainManifest.key(1))
        var writer = ChainWriter(store: archive.bucket)
        #expect(
            try await writer.append(draft, lock: nil, signing: thief.signing).manifest.sequence == 1
        )
        #expect(try await chain(2).entries.map(\.sequence) == Array(2...11))
    }

    @Test func aDistrustedKeyVouchesForNothingLater() async throws {
        let stolen = [keys[1].signer: try await chain(0).entries[6].listed.stored]
        #expect(
            try await chain(0, distrusted: stolen).problems.map(\.sequence) == [7, 8, 9, 10, 11])
        #expect(try await chain(2, distrusted: stolen).problems.map(\.sequence) == [7])
        #expect(try await chain(2, distrusted: stolen).restorable.count == 2)
    }

    @Test func noChangedSuccessionIsLearned() throws {
        let bytes = keys[2].succession.encoded
        #expect(try KeySuccession(decoding: bytes) == keys[2].succession)
        var chance = SeededGenerator(seed: 1)
        for offset in bytes.indices {
            var (changed, trust) = (bytes, SignerTrust(signers: [keys[0].signer]))
            changed[offset] ^= .random(in: 1...255, using: &chance)
            let isLearned = (try? KeySuccession(decoding: changed)).map {
                trust.learn($0, stored: nil)
            }
            #expect(isLearned != true && trust.current.count == 1)
        }
    }
}
