import BackupRepository
import Cryptography
import ObjectStorage
import Primitives
import Synchronization
import Testing

@testable import RecoveryRepository

@Suite struct RepositoryCopyTests {
    private let target = MemoryBucket()

    private func copy(_ archive: Archive, workspace: Workspace = quiet, repairs: Bool = false)
        async throws
        -> RepositoryCopy
    {
        try await RepositoryCopy(
            from: archive.bucket, to: ChainWriter(store: target),
            trust: Trust(signers: [archive.key.signer]),
            lockMode: nil, now: epoch, repairs: repairs, workspace: workspace)
    }

    @Test func eachRunAddsWhatIsNew() async throws {
        let archive = try Archive()
        try await archive.extend(points: 2)
        archive.bucket.overlay("audit/log.age", [1])
        #expect(try await copy(archive).manifests == 6)
        try await archive.extend(points: 1)
        try await archive.updateCatalogue(interval: 1)
        #expect(try await copy(archive).manifests == 3)
        #expect(try await copy(archive).manifests == 0)
        #expect(target.keys == archive.bucket.keys)
        for key in target.keys {
            #expect(
                target.read(key, version: nil, limit: .max)
                    == archive.bucket.read(key, version: nil, limit: .max))
        }
    }

    @Test(arguments: [true, false]) func itReportsDamageAndCopiesTheRest(isOfPack: Bool)
        async throws
    {
        let archive = try Archive()
        try await archive.extend(points: 2)
        let key = isOfPack ? try await archive.packs(of: 5)[0].key : ChainManifest.key(5)
        archive.bucket.destroy(key)
        archive.bucket.overlay(key, [1])
        #expect(try await copy(archive).problems.map(\.object) == [key])
        #expect(!target.keys.contains(key) && target.keys.contains(ChainManifest.key(6)))
        try await archive.extend(points: 1)
        let next = try await copy(archive)
        #expect(next.manifests == 3 && next.problems.isEmpty)
    }

    @Test func aRepairAddsWhatTheCopyHasLost() async throws {
        let archive = try Archive()
        try await archive.extend(points: 2)
        _ = try await copy(archive)
        target.destroy(try await archive.packs(of: 2)[0].key)
        target.destroy(ChainManifest.key(3))
        #expect(try await copy(archive, repairs: true).problems.isEmpty)
        #expect(target.keys == archive.bucket.keys)
    }

    @Test func damageIsReportedAlthoughTheRunFailsLater() async throws {
        let archive = try Archive()
        try await archive.extend(points: 2)
        let pack = try await archive.packs(of: 2)[0].key
        archive.bucket.destroy(pack)
        target.overlay(try await archive.packs(of: 6)[0].key, [1])
        let lines = Mutex<[String]>([])
        await #expect(throws: BackupProblem.self) {
            try await copy(
                archive, workspace: Workspace { line in lines.withLock { $0.append(line) } })
        }
        #expect(target.keys.contains(ChainManifest.key(2)))
        #expect(lines.withLock { $0.contains { $0.contains("not copied") && $0.contains(pack) } })
    }

    @Test func itReportsWhatWasPrunedBeforeItWasCopied() async throws {
        let archive = try Archive()
        archive.keepSeconds = 1
        try await archive.extend(points: 1)
        _ = try await copy(archive)
        try await archive.extend(points: 2)
        for sequence: UInt64 in 1...6 { archive.bucket.destroy(ChainManifest.key(sequence)) }
        let next = try await copy(archive)
        #expect(next.manifests == 3 && next.problems.map(\.kind) == [.gap])
        #expect(next.problems.first?.reason.contains("4 to 6") == true)
    }

    @Test func anotherObjectDoesNotPassForTheAuditLog() async throws {
        let archive = try Archive()
        try await archive.extend(points: 1)
        for key in ["audit/a.age", "audit/b.age"] { archive.bucket.overlay(key, [1, 2]) }
        target.overlay("audit/a.age", nil)
        target.overlay("audit/b.age", [3])
        #expect(try await copy(archive).problems.map(\.object) == ["audit/b.age"])
        #expect(target.read("audit/a.age", version: nil, limit: .max) == .bytes([1, 2]))
    }

    @Test func aPointWithAnotherSignerKeepsTheCopyLinked() async throws {
        let archive = try Archive()
        try await archive.extend(points: 1)
        let key = archive.key
        archive.key = try SigningKey(seed: Bytes(repeating: 1, count: 32))
        try await archive.point()
        archive.key = key
        try await archive.segment()
        #expect(try await copy(archive).manifests == 5)
        #expect(target.keys == archive.bucket.keys)
    }

    @Test func itRefusesAnotherChain() async throws {
        let (first, second) = (try Archive(), try Archive())
        try await first.extend(points: 1)
        try await second.extend(points: 2)
        _ = try await copy(first)
        let before = target.keys
        #expect(
            await #expect(throws: BackupProblem.self) { try await copy(second) }?.kind == .refused)
        #expect(target.keys == before)
    }
}
