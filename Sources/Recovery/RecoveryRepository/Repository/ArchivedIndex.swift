import BackupRepository
import Cryptography
import ObjectStorage
import Primitives
import RecordModel
import RecordStore
import SnapshotArchive
import Threading

/// The derived index of a group in a recovery point (docs/formats/repository.md, "Index packs").
package struct ArchivedIndex: Sendable {
    private struct Part: Sendable {
        let name: String
        let bytes: Int
        let rowCount: Int
        /// Gives the same rows every time, because it checks the file's SHA-256.
        let rows: @Sendable () async throws -> Bytes
    }

    /// Of the point. A later version has no entry.
    package let revision: Revision
    private let parts: [Part]

    package var packCount: Int { parts.count }

    package init(
        _ packs: [Pack], at revision: Revision, in store: any ObjectStore, identities: [AgeIdentity]
    ) {
        self.revision = revision
        parts = packs.map { pack in
            Part(name: pack.key, bytes: pack.uncompressedBytes, rowCount: pack.rowCount) {
                let file = try await pack.fetch(from: store)
                return try await offload { try pack.open(file, with: identities) }
            }
        }
    }

    /// nil if the clear-text point has none.
    package init?(of keyspace: Manifest.Keyspace, in reader: ArchiveReader) {
        guard !keyspace.indexPacks.isEmpty else { return nil }
        revision = keyspace.revision
        parts = reader.indexPacks(of: keyspace).map { pack in
            Part(name: pack.path, bytes: pack.uncompressedBytes, rowCount: pack.rowCount) {
                try await offload { try pack.rows() }
            }
        }
    }

    /// - Parameter examine: runs on the thread that has parsed the pack.
    package func read<Value: Sendable>(
        _ number: Int, _ examine: @escaping @Sendable (IndexPack) throws -> Value
    ) async throws -> Value {
        let part = parts[number]
        let bytes = try await part.rows()
        return try await offload {
            do {
                return try examine(
                    try IndexPack(bytes, rowCount: part.rowCount, isFirst: number == 0))
            } catch {
                throw BackupProblem(
                    .malformed, object: part.name,
                    "does not hold the \(part.rowCount) index rows that its manifest states")
            }
        }
    }

    /// Warns and returns nil if the pack is unreadable.
    package func readOrWarn<Value: Sendable>(
        _ number: Int, of group: KeyspaceID, _ workspace: Workspace,
        _ examine: @escaping @Sendable (IndexPack) throws -> Value
    ) async throws -> Value? {
        do { return try await read(number, examine) } catch {
            try Task.checkCancellation()
            workspace.warn(
                "keyspace \(group): an index pack cannot be read (\(error)); that part of the index is built again, which takes longer"
            )
            return nil
        }
    }

    /// Works on some packs ahead of the caller, with every core.
    package func prefetching<Value: Sendable>(
        _ numbers: [Int], _ work: @escaping @Sendable (Int) async throws -> Value
    ) -> Prefetcher<Int, Value> {
        Prefetcher(
            numbers, bytesMax: OrderedJobs.countMax * Pack.bytesTarget, bytes: { parts[$0].bytes },
            work: work)
    }
}

extension KeyedHash {
    package static func random() throws -> KeyedHash {
        var reader = ByteReader(try Crypto.randomBytes(16))
        return KeyedHash(try reader.read(UInt64.self, "key"), try reader.read(UInt64.self, "key"))
    }
}
