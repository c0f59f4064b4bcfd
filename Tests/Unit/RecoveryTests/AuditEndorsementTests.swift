import BackupRepository
import Cryptography
import Primitives
import Synchronization
import Testing

@testable import RecoveryRepository

@Test func theBackupKeyStandsForTheFirstAuditKeyThatItEndorsed() async throws {
    let archive = try Archive()
    try await archive.point()
    let (backup, audit, thief) = (
        archive.key, try SigningKey(seed: Bytes(repeating: 1, count: 32)).signer,
        try SigningKey(seed: Bytes(repeating: 2, count: 32))
    )
    func endorse(_ signer: Signer, by key: SigningKey) async throws {
        archive.bucket.clock.withLock { $0 = $0.adding(seconds: 1) }
        archive.bucket.overlay(
            AuditEndorsement.key(of: signer, by: key.signer, at: epoch),
            try await AuditEndorsement.file(of: signer, by: key))
    }
    func signers(_ given: Signer, distrusted: [Signer: UTCTime] = [:]) async throws -> [Signer] {
        try await Trust(signers: [given], distrusted: distrusted).auditSigners(in: archive.bucket) {
            _ in
        }
    }
    try await endorse(thief.signer, by: thief)
    await #expect(throws: BackupProblem.self) { try await signers(backup.signer) }
    try await endorse(audit, by: backup)
    try await endorse(thief.signer, by: backup)
    #expect(try await signers(backup.signer) == [backup.signer, audit])
    #expect(try await signers(audit) == [audit])
    await #expect(throws: BackupProblem.self) {
        try await signers(backup.signer, distrusted: [backup.signer: epoch])
    }
}
