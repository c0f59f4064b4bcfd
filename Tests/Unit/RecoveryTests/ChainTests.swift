import BackupRepository
import Cryptography
import ObjectStorage
import Primitives
import RecordModel
import RecordStore
import Synchronization
import Testing

@testable import RecoveryRepository
@testable import RecoveryRestore

@Suite struct ChainTests {
    /// Points 1, 4 and 7, each followed by two segments.
    private func archive(keepSeconds: Int64 = 1 << 32) async throws -> Archive {
        let archive = try Archive()
        archive.keepSeconds = keepSeconds
        try await archive.extend(points: 3)
        return archive
    }

    @Test(arguments: [
        (["notes"], [], true), (["notes"], ["notes"], true), (["people.1"], ["people.1"], true),
        (["people.1"], ["people.2", "people.3"], false), ([], ["notes"], false),
    ])
    func aPointDoesNotStandForTimesBeforeADeletion(
        first: [String], second: [String], isDeletion: Bool
    ) async throws {
        let archive = try Archive()
        try archive.shard.change([put("k", [1])])
        for (number, names) in [first, second].enumerated() {
            var draft = try await archive.cutPoint()
            draft.covered = draft.covered.adding(seconds: Int64(60 * number))
            draft.created = draft.covered
            for name in names {
                var created = draft.keyspaces[0]
                (created.name, created.created) = (
                    name, KeyspaceCreation(replicas: 3, incarnation: UInt64(number + 1))
                )
                draft.keyspaces.append(created)
            }
            try await archive.append(draft)
        }
        let span = try #require(try await archive.chain().spans.last)
        #expect(span.point.sequence == 2)
        #expect(span.start == (isDeletion ? span.point.covered : span.point.lastWrite))
    }

    @Test(arguments: [("notes", 2), ("people.1", 4)] as [(String, UInt64)])
    func aHoleInAKeyspaceThatIsGoneDoesNotEndALaterPoint(name: String, archiveFrom: UInt64)
        async throws
    {
        let archive = try Archive()
        try await archive.point()
        for (after, revision) in [(1, 5), (9, 10)] as [(Int64, Int64)] {
            try archive.shard.change([put("k", [1])])
            try await archive.segment { draft in
                var gone = draft.keyspaces[0]
                (gone.name, gone.afterRevision, gone.revision) = (name, after, revision)
                gone.created = KeyspaceCreation(replicas: 3, incarnation: 1)
                draft.keyspaces.append(gone)
            }
        }
        #expect(try await archive.append(try await archive.cutPoint()).archiveFrom == archiveFrom)
        try archive.shard.change([put("later", [1])])
        let last = try await archive.segment()
        let plan = try await RestorePlan(.latest, in: try await archive.chain(), identities: [])
        #expect(plan.time == last.covered && plan.keyspaces.map(\.name) == ["default"])
    }

    /// The status reports the archive as complete through the last segment, so that time must be restorable.
    @Test(arguments: [1, 3], [false, true])
    func idleSegmentsDuringAPointsUploadContinueIt(segments: Int, followsGap: Bool) async throws {
        let archive = try Archive()
        if followsGap { try await archive.extend(points: 1) }
        try archive.shard.change([put("allergy", [1])])
        archive.position = try archive.shard.store.makeReader().restorePoint.revision
        let point = try await archive.cutPoint()
        for _ in 0..<segments {
            archive.shard.now = archive.shard.now.adding(seconds: 1)
            try await archive.segment()
        }
        let (archived, expected) = (archive.shard.now, try archive.shard.records())
        let stored = try await archive.append(point)
        #expect(stored.archiveFrom == stored.sequence)

        let chain = try await archive.chain()
        #expect(chain.restorable.last?.upperBound == archived)
        for target in [.latest, .time(archived)] as [RestoreTarget] {
            #expect(try await RestorePlan(target, in: chain, identities: []).time == archived)
            #expect(try await load(try await archive.source(target)).records() == expected)
        }
    }

    @Test(arguments: [false, true])
    func aSegmentOfAnotherClusterOrBeforeALostOneDoesNotContinueAPoint(isLost: Bool) async throws {
        let archive = try Archive()
        let point = try await archive.cutPoint()
        archive.shard.now = archive.shard.now.adding(seconds: 1)
        let key = archive.key
        if !isLost { archive.key = try SigningKey(seed: Bytes(repeating: 3, count: 32)) }
        try await archive.segment()
        try await archive.segment()
        archive.key = key
        try await archive.append(point)
        if isLost { archive.bucket.destroy(ChainManifest.key(2)) }

        let chain = try await archive.chain()
        #expect(chain.spans.map(\.end) == [point.covered])
        await #expect { _ = try await RestorePlan(.latest, in: chain, identities: []) } throws: {
            ($0 as? BackupProblem)?.kind == .unreachable
        }
    }

    @Test func twoWritersTakeTurns() async throws {
        let archive = try await archive()
        var late = ChainWriter(store: archive.bucket)
        try await late.synchronize()
        try await archive.segment()
        #expect(
            try await late.append(
                try await archive.cutPoint(), lock: nil, signing: archive.key.signing
            ).manifest.sequence == 11)
        #expect(try await archive.segment().sequence == 12)
        #expect(try await archive.chain().problems.isEmpty)
    }

    @Test func aDeleteMarkerDoesNotTrickAWriterIntoAFork() async throws {
        let archive = try await archive()
        var late = ChainWriter(store: archive.bucket)
        try await late.synchronize()
        try await archive.segment()
        archive.bucket.overlay(ChainManifest.key(10), nil)
        #expect(
            try await late.append(
                try await archive.cutPoint(), lock: nil, signing: archive.key.signing
            ).manifest.sequence == 11)
        let chain = try await archive.chain()
        #expect(chain.problems.isEmpty && chain.overlaid == 1)
    }

    @Test(arguments: [false, true])
    func aWriterThatCannotReadTheEndBreaksTheChainAndForksNothing(staysDenied: Bool) async throws {
        let archive = try await archive()
        archive.bucket.denied.withLock { $0 = [ChainManifest.key(9)] }
        var blind = ChainWriter(store: archive.bucket)
        try await blind.synchronize(from: 9)
        try archive.shard.change([put("later", [1])])
        let (draft, signing) = (try await archive.cutPoint(), archive.key.signing)
        await #expect(throws: BackupProblem.self) {
            try await blind.append(draft, continuing: 8, lock: nil, signing: signing)
        }
        #expect(try await blind.append(draft, lock: nil, signing: signing).manifest.sequence == 11)
        if !staysDenied { archive.bucket.denied.withLock { $0 = [] } }
        // The other writer still takes 9 for the end.
        #expect(try await archive.segment().previous?.sequence == 11)
        let chain = try await archive.chain()
        try chain.requireNoFork()
        #expect(chain.problems.map(\.sequence) == (staysDenied ? [9, 10] : [10]))
        #expect(
            try await load(try await archive.source(.latest)).records() == archive.shard.records())
    }

    @Test func aCopyIsNotReplacedByOneThatIsDeniedToo() async throws {
        let (bucket, content) = (MemoryBucket(), Bytes(repeating: 1, count: 20))
        let object = try #require(
            DocumentObject(
                id: Bytes(content.prefix(16)), bytes: 20, sha256: try Crypto.sha256(content)))
        func keep(denying numbers: [Int]) async throws -> Bool {
            bucket.denied.withLock {
                $0 = Set(numbers.map { "\(DocumentCopies.prefix(of: object.id))\($0).0" })
            }
            return try await DocumentCopies(in: bucket).keep(object, lock: nil, readsContent: true)
            {
                try await $0(content)
            }
        }
        #expect(try await keep(denying: []))
        await #expect(throws: BackupProblem.self) { try await keep(denying: [0, 1]) }
        #expect(try await keep(denying: [0, 1]))
    }

    @Test func junkUnderFutureNamesDoesNotStopTheArchive() async throws {
        let archive = try await archive()
        for sequence in [10, 11] as [UInt64] {
            archive.bucket.overlay(ChainManifest.key(sequence), [1])
        }
        try archive.shard.change([put("later", [1])])
        #expect(try await archive.segment().sequence == 12)
        #expect(
            try await load(try await archive.source(.latest)).records() == archive.shard.records())
    }

    @Test func aForkStopsEveryRestoreUntilItIsExcluded() async throws {
        let archive = try await archive()
        let (expected, clean) = (try archive.shard.records(), archive.shard.now.adding(seconds: 1))
        try archive.shard.change([put("planted", [1])])
        try archive.shard.change([put("planted", [2])])
        // The attacker has the signing key, and continues from manifest 5.
        var forged = try await archive.cutPoint()
        forged.sequence = 10
        forged.previous = try await StoredManifest.read(5, version: nil, from: archive.bucket).link
        archive.bucket.clock.withLock { [now = archive.shard.now] in $0 = now }
        archive.bucket.overlay(
            ChainManifest.key(10),
            try await SignedDocument(signing: forged, with: archive.key.signing).bytes)
        await #expect { _ = try await archive.source(.manifest(1)) } throws: {
            ($0 as? BackupProblem)?.kind == .fork
        }
        let trust = Trust(signers: [archive.key.signer], trustedBefore: clean)
        #expect(
            try await load(try await archive.source(.latest, trust: trust)).records() == expected)
    }

    @Test func aManifestThatIsReplacedAfterTheChainWasCheckedIsRefused() async throws {
        let archive = try await archive()
        let chain = try await archive.chain()
        let entry = try #require(chain.entries.last)
        var other = try await chain.manifest(of: entry)
        other.keepUntil = other.keepUntil.adding(seconds: 1)
        // The replacement has the same version ID, as a file in a directory would.
        archive.bucket.destroy(entry.key)
        archive.bucket.overlay(
            entry.key, try await SignedDocument(signing: other, with: archive.key.signing).bytes)
        await #expect { _ = try await chain.manifest(of: entry) } throws: {
            ($0 as? BackupProblem)?.kind == .swapped
        }
    }

    @Test func aSignatureOfOtherContentIsRefused() async throws {
        let key = try SigningKey.generate()
        let signed = try await SignedDocument(signing: ["rows": 1], with: key.signing)
        let forged = try await SignedDocument(signing: ["rows": 2]) { _ in
            try await key.signing(signed.content)
        }
        #expect(try SignedDocument(verifying: signed.bytes, named: "m").signer == key.signer)
        #expect { _ = try SignedDocument(verifying: forged.bytes, named: "m") } throws: {
            ($0 as? BackupProblem)?.kind == .altered
        }
    }

    @Test func rowsThatDoNotHaveTheStatedDigestAreRefused() async throws {
        let archive = try await archive()
        try archive.shard.change([put("a", [1])])
        var forged = try await archive.cutPoint()
        try archive.shard.change([put("a", [2])])
        try archive.shard.run(.compact(through: archive.shard.store.revision))
        let other = try await archive.cutPoint()
        (forged.keyspaces[0].packs, forged.keyspaces[0].revision) = (
            other.keyspaces[0].packs, other.keyspaces[0].revision
        )
        forged.keyspaces[0].compactRevision = other.keyspaces[0].compactRevision
        try await archive.append(forged)
        var verifier = ChainVerifier(
            try await archive.chain(), identities: [archive.identity], workspace: quiet)
        _ = try await verifier.verifyAll()
        #expect(verifier.problems.map(\.kind) == [.digestMismatch])
        try await withDirectory { directory in
            let restore = OfflineRestore(try await archive.source(.manifest(10)), workspace: quiet)
            await #expect { try await restore.run(into: [directory]) } throws: {
                ($0 as? BackupProblem)?.kind == .digestMismatch
            }
        }
    }

    @Test func aTargetIsRestoredFromAPointThatWasCutBeforeIt() async throws {
        let archive = try await archive()
        let (target, revision) = (archive.shard.now, archive.shard.store.revision)
        try archive.shard.run(.compact(through: revision))
        var later = try await archive.cutPoint()
        later.covered = later.covered.adding(seconds: 10)
        try await archive.append(later)
        for target in [.time(target), .revision(.default, revision)] as [RestoreTarget] {
            let plan = try await RestorePlan(
                target, in: try await archive.chain(), identities: [archive.identity])
            #expect(plan.point.sequence == 7 && plan.warnings.isEmpty)
        }
    }

    @Test func theLatestStateIsNotTakenFromAPointThatIsBehind() async throws {
        let archive = try await archive()
        var behind = try await archive.cutPoint()
        try archive.shard.change([put("later", [1])])
        try await archive.segment()
        (behind.origin, behind.covered) = (.stale, archive.shard.now.adding(seconds: 10))
        try await archive.append(behind)
        await #expect { _ = try await archive.source(.latest) } throws: {
            "\($0)".contains("point 7 leads to higher revisions")
        }
    }

    @Test func anotherSignersSegmentsDoNotContinueAPoint() async throws {
        let archive = try await archive()
        archive.key = try SigningKey(seed: Bytes(repeating: 10, count: 32))
        await #expect(throws: BackupProblem.self) {
            var writer = ChainWriter(store: archive.bucket)
            try await writer.synchronize()
            try await writer.requireSchedule(signedBy: archive.key.signers)
        }
        try archive.shard.change([put("foreign", [1])])
        try await archive.segment()
        let chain = try await archive.chain()
        #expect(chain.segments(of: chain.spans[2]).map(\.sequence) == [8, 9])
    }

    @Test func pruningKeepsThePointThatLaterSegmentsContinue() async throws {
        let archive = try await archive(keepSeconds: 1)
        let early = try await archive.cutPoint()
        try archive.shard.change([put("a", [1])])
        var segment = try await archive.segment()
        // A clock that is far behind hides this segment from the point that follows it.
        segment.created = epoch.adding(seconds: -1_000)
        segment.keyspaces[0].afterRevision = segment.keyspaces[0].revision
        (segment.keyspaces[0].packs, segment.keyspaces[0].rowCount) = ([], 0)
        try await archive.append(segment)
        try await archive.append(early)
        try archive.shard.change([put("b", [1])])
        try await archive.segment()
        #expect(try await prune(archive, at: .now).keptPoint == 7)
    }

    private func prune(_ archive: Archive, at now: UTCTime) async throws -> Pruner {
        try await Pruner(
            try await archive.chain(), identities: [], now: now, isDryRun: false, workspace: quiet)
    }

    @Test func pruningKeepsThePointThatUnexpiredSegmentsNeed() async throws {
        let archive = try await archive(keepSeconds: 100)
        // Manifest 6 was made at second 4.
        #expect(try await prune(archive, at: epoch.adding(seconds: 104)).keptPoint == 4)
        var verifier = ChainVerifier(
            try await archive.chain(), identities: [archive.identity], workspace: quiet)
        #expect(try await verifier.verifyAll().isEmpty && verifier.problems.isEmpty)
        #expect(try await archive.chain().entries.map(\.sequence) == [4, 5, 6, 7, 8, 9])
    }

    @Test func pruningNeverRemovesTheLastPointThatVerifies() async throws {
        let archive = try await archive(keepSeconds: 1)
        archive.bucket.destroy(
            try await StoredManifest.read(7, version: nil, from: archive.bucket).manifest.packs[0]
                .key)
        #expect(try await prune(archive, at: .now).keptPoint == 4)
        archive.bucket.destroy(
            try await StoredManifest.read(4, version: nil, from: archive.bucket).manifest.packs[0]
                .key)
        let keys = archive.bucket.keys
        #expect(try await prune(archive, at: .now).keptPoint == nil)
        #expect(archive.bucket.keys == keys)
    }

    @Test func anEarlyDeletionOfTheFirstManifestsIsNotTakenForPruning() async throws {
        let archive = try await archive()
        for sequence in 1...3 as ClosedRange<UInt64> {
            archive.bucket.destroy(ChainManifest.key(sequence))
        }
        #expect(try await archive.chain().problems.map(\.problem.kind) == [.gap])
    }

    @Test func aPointIsNeededAsLongAsItsLastSegment() async throws {
        let archive = try await archive(keepSeconds: 100)
        let audit = try await LockAudit(try await archive.chain(), now: epoch, workspace: quiet)
        let needed = [1, 2, 4, 9].map { sequence in
            audit.findings.first { $0.object == ChainManifest.key(sequence) }?.neededUntil
        }
        #expect(needed == [102, 102, 104, 106].map { epoch.adding(seconds: $0) })
    }
}
