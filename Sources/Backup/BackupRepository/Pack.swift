import Cryptography
import ObjectStorage
import Primitives
import RecordModel
import SnapshotArchive
import Threading

/// A manifest's entry for one pack: an age file around one zstd frame of whole rows, named by its SHA-256.
package struct Pack: Codable, Hashable, Sendable {
    package static let prefix = "packs/"
    /// Uncompressed bytes at which a pack is closed.
    package static let bytesTarget = 16 << 20

    package var sha256: String
    package var bytes: Int
    package var uncompressedBytes: Int
    package var rowCount: Int
    /// True for a list of shared documents, which is neither compressed nor sealed, since pruning has no identity.
    package var isClear: Bool?

    package var key: String { "\(Self.prefix)\(sha256).\(isClear == true ? "list" : "age")" }

    /// Given that it starts with `prefix`.
    package static func isKey(_ key: String) -> Bool {
        key.hasSuffix(".age") || key.hasSuffix(".list")
    }

    var isValid: Bool {
        SHA256Digest(hex: sha256) != nil && 1...ArchiveLimits.packFileBytesMax ~= bytes
            && 1...ArchiveLimits.packUncompressedBytesMax ~= uncompressedBytes
            && 1...uncompressedBytes ~= rowCount
    }

    static func seal(_ rows: Bytes, count: Int, to recipients: [AgeRecipient]) throws -> (
        Pack, file: Bytes
    ) {
        // On FHIR resources, level 1 is about twice as fast as the default, and no larger.
        let file = try Age.encrypt(try Zstandard.compress(rows, level: 1), to: recipients)
        let pack = Pack(
            sha256: Hex.encode(try Crypto.sha256(file)), bytes: file.count,
            uncompressedBytes: rows.count, rowCount: count)
        return (pack, file)
    }

    /// Finds the version that has the pack's hash, whatever has been laid over it.
    ///
    /// - Throws: `BackupProblem` if there is none.
    package func fetch(from store: any ObjectStore) async throws -> Bytes {
        var problem = BackupProblem(.missing, object: key, "the pack is missing")
        func attempt(_ version: String?) async throws -> Bytes? {
            switch try await store.read(key, version: version, limit: bytes) {
            case .missing: break
            case .unreadable(let reason): problem = BackupProblem(.unreadable, object: key, reason)
            case .tooLarge:
                problem = BackupProblem(
                    .altered, object: key, "altered: it is longer than its \(bytes) bytes")
            case .bytes(let file):
                let found = try await offload { Hex.encode(try Crypto.sha256(file)) }
                if found == sha256 { return file }
                problem = BackupProblem(
                    .altered, object: key,
                    file.count < bytes
                        ? "truncated: it has \(file.count) of \(bytes) bytes"
                        : "altered: its SHA-256 is \(found), not its name")
            }
            return nil
        }
        if let file = try await attempt(nil) { return file }
        let versions = store.hasVersions ? try await store.versions(of: key).originalFirst : []
        for version in versions where version.bytes == bytes {
            if let file = try await attempt(version.id) { return file }
        }
        throw problem
    }

    /// Checks that a version of the right size exists, normally without reading it.
    ///
    /// - Throws: `BackupProblem` if there is none.
    package func checkPresence(in store: any ObjectStore) async throws {
        if try await store.size(of: key) != bytes { _ = try await fetch(from: store) }
    }

    /// Decrypts and decompresses. Blocks.
    package func open(_ file: Bytes, with identities: [AgeIdentity]) throws(BackupProblem) -> Bytes
    {
        let frame: Bytes
        do throws(AgeError) {
            frame = try Age.decrypt(file, with: identities)
        } catch {
            throw BackupProblem(
                error == .wrongIdentity ? .wrongKey : .malformed, object: key, "\(error)")
        }
        switch Zstandard.decompress(frame[...], size: uncompressedBytes) {
        case .success(let rows): return rows
        case .failure(let problem):
            throw BackupProblem(.malformed, object: key, "compressed rows: \(problem.reason)")
        }
    }
}
