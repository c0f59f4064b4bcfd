import struct Foundation.Data
import SwiftProtobuf
import WireProtocol

/// `spine.v1.Backup`. Every call may be repeated without harm.
extension SpineClient {
    /// nil if the server is etcd.
    package func backupStatus() async throws(SpineError) -> Spine_V1_BackupStatus? {
        try await callWhereImplemented(
            MethodPath.Backup.status, Spine_V1_BackupRequest(), Spine_V1_BackupStatus.self)
    }

    /// - Parameter path: one of `MethodPath.Backup` that responds with the status.
    package func changeBackups(
        _ path: String, _ settings: Spine_V1_BackupSettings = Spine_V1_BackupSettings()
    ) async throws(SpineError) -> Spine_V1_BackupStatus {
        // Empty settings encode like a `BackupRequest`.
        return try await call(path, settings, Spine_V1_BackupStatus.self, repetition: .harmless)
    }

    /// Asks for segments that prove the archive complete up to now.
    package func settleArchive() async throws(SpineError) -> Spine_V1_BackupStatus {
        let request = Spine_V1_BackupRequest.with { $0.settles = true }
        return try await call(
            MethodPath.Backup.status, request, Spine_V1_BackupStatus.self, repetition: .harmless)
    }

    /// - Parameter path: one of the methods about documents.
    package func askOfDocuments<Response: SwiftProtobuf.Message>(
        _ path: String, _ request: some SwiftProtobuf.Message
    ) async throws(SpineError) -> Response {
        try await call(path, request, Response.self, repetition: .harmless)
    }

    /// nil if the server is etcd.
    package func sign(manifest: [UInt8]) async throws(SpineError) -> (
        signer: String, signature: [UInt8], succession: [UInt8]
    )? {
        var request = Spine_V1_SignManifestRequest()
        request.manifest = Data(manifest)
        return try await callWhereImplemented(
            MethodPath.Backup.sign, request, Spine_V1_SignManifestResponse.self
        ).map { ($0.signer, [UInt8]($0.signature), [UInt8]($0.succession)) }
    }
}
