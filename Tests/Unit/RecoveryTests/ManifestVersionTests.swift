import BackupRepository
import Cryptography
import ObjectStorage
import Primitives
import Synchronization
import Testing

@testable import RecoveryRepository

/// Objects that other writers have put among the chain's.
@Suite struct ManifestVersionTests {
    private let archive: Archive
    private var trust: Trust { Trust(signers: [archive.key.signer]) }

    init() async throws {
        archive = try Archive()
        try await archive.extend(points: 2)
    }

    /// Another manifest for that number, with the right link and the cluster's signature.
    private func forgery(of sequence: UInt64) async throws -> Bytes {
        var manifest = try await StoredManifest.read(sequence, version: nil, from: archive.bucket)
            .manifest
        (manifest.keyspaces[0].packs, manifest.keyspaces[0].rowCount) = ([], 0)
        return try await SignedDocument(signing: manifest, with: archive.key.signing).bytes
    }

    private func expectLatestRestores(_ trust: Trust) async throws {
        let source = try await archive.source(.latest, trust: trust)
        #expect(try await load(source).records() == archive.shard.records())
    }

    @Test(arguments: [4, 5, 6] as [UInt64], [false, true])
    func anInvalidOldestVersionHidesNothing(sequence: UInt64, isMultipart: Bool) async throws {
        for pack in try await archive.packs(of: sequence) {
            archive.bucket.underlay(
                pack.key, Bytes(repeating: 1, count: pack.bytes), isMultipart: isMultipart)
            archive.bucket.overlay(pack.key, nil)
        }
        archive.bucket.underlay(ChainManifest.key(sequence), [1], isMultipart: isMultipart)
        #expect(try await archive.chain(trust).problems.isEmpty)
        try await expectLatestRestores(trust)
        var writer = ChainWriter(store: archive.bucket)
        try await writer.synchronize()
        #expect(writer.head?.sha256 == archive.writer.head?.sha256)
    }

    @Test func signedMultipartUploadsDoNotReplaceTheOriginals() async throws {
        for sequence in 4...6 as ClosedRange<UInt64> {
            archive.bucket.underlay(
                ChainManifest.key(sequence), try await forgery(of: sequence), isMultipart: true)
        }
        try await expectLatestRestores(trust)
    }

    @Test func theVersionThatTheSuccessorNamesCounts() async throws {
        archive.bucket.underlay(ChainManifest.key(5), try await forgery(of: 5), isMultipart: false)
        try await expectLatestRestores(trust)
    }

    @Test func aSignedOverlayDoesNotReplaceTheOriginal() async throws {
        for sequence in 5...6 as ClosedRange<UInt64> {
            archive.bucket.overlay(ChainManifest.key(sequence), try await forgery(of: sequence))
        }
        try await expectLatestRestores(trust)
    }

    @Test(arguments: [false, true])
    func anEarlyVersionDoesNotMakeALateManifestTrusted(isMultipart: Bool) async throws {
        let limit = archive.shard.now.adding(seconds: 1)
        for value in [1, 2] as Bytes { try archive.shard.change([put("late", [value])]) }
        try await archive.segment()
        let planted = isMultipart ? try await forgery(of: 7) : [1]
        archive.bucket.underlay(ChainManifest.key(7), planted, isMultipart: isMultipart)
        let chain = try await archive.chain(Trust(trustedBefore: limit))
        #expect(chain.entries.last?.sequence == 6)
    }

    @Test func aVersionOverASkippedNumberIsNoFork() async throws {
        archive.bucket.overlay(ChainManifest.key(7), [1])
        var late = try await archive.segment()
        late.sequence = 7
        archive.bucket.overlay(
            ChainManifest.key(7),
            try await SignedDocument(signing: late, with: archive.key.signing).bytes)
        try await expectLatestRestores(trust)
    }

    @Test func pointsWithAnotherKeyDoNotCutTheChain() async throws {
        for seed in [1, 2] as Bytes {
            var stale = try await archive.cutPoint()
            stale.origin = .stale
            let key = try SigningKey(seed: Bytes(repeating: seed, count: 32))
            _ = try await archive.writer.append(stale, lock: nil, signing: key.signing)
        }
        try archive.shard.change([put("later", [1])])
        try await archive.segment()
        try await expectLatestRestores(trust)
        let chain = try await archive.chain(trust)
        #expect(chain.problems.map(\.problem.kind) == [.unknownSigner, .unknownSigner])
        #expect(chain.entries.map(\.sequence) == [1, 2, 3, 4, 5, 6, 9])
    }
}
