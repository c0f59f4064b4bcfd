import AccessModel
import BackupRepository
import Primitives
import RecordModel
import RecoveryRepository
import Testing
import RecoveryRestore

/// Users and roles in points and segments.
@Suite struct ArchivedPolicyTests {
    /// Adds a user one second after the shard's last entry.
    private func addUser(_ name: String, to archive: Archive) throws {
        var policy = try archive.policy.map { try Policy(decoding: $0.encoded) } ?? Policy()
        try policy.apply(.addUser(name, passwordHash: nil))
        try archive.shard.run(.operation(.txn(TxnRequest(success: []))))
        archive.policy = ArchivedPolicy(
            revision: policy.revision, changed: archive.shard.now, encoded: policy.encoded)
    }

    private func users(at target: RestoreTarget, in archive: Archive) async throws -> [String]? {
        try await archive.source(target).policy?.users.keys.sorted()
    }

    @Test func aSegmentIncludesOnlyAChangedPolicy() async throws {
        let archive = try Archive()
        try await archive.point()
        #expect(try await archive.segment().policy == nil)
        #expect(try await users(at: .latest, in: archive) == nil)
        try addUser("ada", to: archive)
        #expect(try await archive.segment().policy?.isIncluded == true)
        for _ in 0..<5 { #expect(try await archive.segment().policy?.isIncluded == false) }
        #expect(try await users(at: .latest, in: archive) == ["ada"])
    }

    @Test func aUserWhoWasAddedAfterTheTargetIsLeftOut() async throws {
        let archive = try Archive()
        try addUser("ada", to: archive)
        try await archive.point()
        try addUser("mallory", to: archive)
        let added = archive.shard.now
        try archive.shard.change([put("k", [1])])
        try await archive.segment()
        #expect(try await users(at: .time(added.adding(microseconds: -1)), in: archive) == ["ada"])
        #expect(try await users(at: .time(added), in: archive) == ["ada", "mallory"])
    }

    @Test func aChangeDuringTheUploadOfAPointIsKept() async throws {
        let archive = try Archive()
        try addUser("ada", to: archive)
        let point = try await archive.cutPoint()
        try addUser("bob", to: archive)
        for _ in 0..<2 { try await archive.segment() }
        #expect(try await archive.append(point).archiveFrom == 1)
        try await archive.segment()
        #expect(try await users(at: .latest, in: archive) == ["ada", "bob"])
    }

    @Test func turningAuthenticationOffDoesNotOpenTheRestore() async throws {
        let archive = try Archive()
        try addUser("ada", to: archive)
        try await archive.point()
        archive.policy = nil
        try archive.shard.change([put("k", [1])])
        try await archive.segment()
        #expect(try await users(at: .latest, in: archive) == ["ada"])
    }
}
