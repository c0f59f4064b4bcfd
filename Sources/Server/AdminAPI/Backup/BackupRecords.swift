import AccessControl
import BackupRepository
import Cryptography
import Foundation
import ObjectStorage
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import WireProtocol

/// The record `backup/settings` of the `system` keyspace (docs/formats/system-records.md).
struct BackupSettings: Codable, Hashable, Sendable {
    static let key = Bytes("backup/settings".utf8)

    var repository: String
    var recipients: [String]
    var fullEverySeconds: Int64
    var archiveIntervalSeconds: Int64
    var keepSeconds: Int64
    var objectLock: ObjectLock.Mode?
    /// The highest of `restoreMarks` when the operator last enabled or released the cluster.
    var restoreMark: Int64
    /// The time of the last `enable` or `take`. A point that starts later fulfils it.
    var requested: UTCTime
    var differentialEverySeconds: Int64?
    var keepArchiveSeconds: Int64?
    /// The built-in keyspaces that waited for their restore at that time. They join the backups when they open.
    var awaited: [String]?

    /// Whether a restore has begun since the operator last enabled or released the cluster.
    func isPaused(by marks: [KeyspaceID: Int64]) -> Bool {
        let known = RecoveryService.keyspaces.filter { awaited?.contains($0.name) != true }.map {
            marks[$0]
        }
        return known.contains(nil) || known.compactMap(\.self).max() ?? 0 != restoreMark
    }

    mutating func accept(_ marks: [KeyspaceID: Int64]) {
        let closed = RecoveryService.keyspaces.filter { marks[$0] == nil }.map(\.name)
        (restoreMark, awaited) = (marks.values.max() ?? 0, closed.isEmpty ? nil : closed)
    }

    /// How long an idle cluster goes without a segment.
    var idleSeconds: Int64 { min(12 * archiveIntervalSeconds, 60) }

    func policy() throws -> SealingPolicy {
        // A point is needed until the next one is `keep` old. The second period allows for a late one.
        var policy = SealingPolicy(
            recipients: try recipients.map { try AgeRecipient(parsing: $0) },
            keepSeconds: keepSeconds,
            lockMode: objectLock, lockMarginSeconds: 2 * fullEverySeconds + 60)
        policy.keepArchiveSeconds = keepArchiveSeconds
        return policy
    }
}

/// The record `backup/progress`. The keyspace keeps every version, so it is written only for a point or a change of
/// the alarm. The archive's position is in its holds.
struct BackupProgress: Codable, Hashable, Sendable {
    static let key = Bytes("backup/progress".utf8)

    struct Point: Codable, Hashable, Sendable {
        var sequence: UInt64
        var archiveFrom: UInt64
        var covered: UTCTime
        /// Of the built-in keyspaces.
        var revisions: [Int64]
        /// By identity; nil without created keyspaces.
        var created: [String: Int64]?
        /// The `BackupSettings.requested` that it fulfils.
        var requested: UTCTime
        /// True if the segments before `archiveFrom` do not lead to it.
        var followsBreak: Bool?
        /// How often the key that signed it had been rotated; nil for never.
        var rotations: Int?
    }

    var repository: String
    /// The last full point.
    var point: Point?
    /// When the last differential point on it was cut.
    var differential: UTCTime?
    /// The archive does not lead from `point` to the present.
    var isBroken = false
    /// What was found wrong with the repository, while `isBroken`.
    var damage: String?
    /// Remembered, because later checks start at a later point.
    var fork: ChainMonitor.Fork?
    var failure: String?
    /// While the archive is further behind than its holds can tell: a time through which it is complete.
    var stalledSince: UTCTime?
    /// When this record was written.
    var archivedThrough: UTCTime?
}

/// The backup records of the `system` keyspace.
struct BackupRecords: Sendable {
    var settings: BackupSettings?
    /// `Revision.none` without settings.
    var settingsRevision = Revision.none
    var progress: BackupProgress?
    var key: SigningKey?

    static func read(_ mode: ReadMode, _ store: any Store, _ context: RequestContext) async throws
        -> BackupRecords
    {
        try await store.reading(mode, context.with(.system)) { reader in
            var records = BackupRecords()
            if let record = try reader.record(BackupSettings.key) {
                records.settings = try JSONDecoder().decode(
                    BackupSettings.self, from: Data(record.value))
                records.settingsRevision = record.modRevision
            }
            records.progress = try reader.record(BackupProgress.key).map {
                try JSONDecoder().decode(BackupProgress.self, from: Data($0.value))
            }
            if let settings = records.settings, records.progress?.repository != settings.repository
            {
                records.progress = nil
            }
            records.key = try ClusterKey.backup.read(reader)?.key()
            return records
        }
    }

    static func put(_ value: some Encodable, under key: Bytes) throws -> RecordModel.Operation {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        return .put(PutRequest(key: key, value: Bytes(try encoder.encode(value))))
    }

    /// - Returns: false if the settings have changed since these records were read.
    func write(_ operations: [RecordModel.Operation], _ store: any Store, _ context: RequestContext)
        async throws -> Bool
    {
        let unchanged = Compare(
            range: .key(BackupSettings.key), relation: .equal,
            target: .modRevision(settingsRevision))
        return try await store.write(
            TxnRequest(compares: [unchanged], success: operations), context)
    }

}

extension Store {
    /// A short read that reports damage to the store.
    func reading<Value: Sendable>(
        _ mode: ReadMode, _ context: RequestContext,
        _ body: @escaping @Sendable (RecordReader) throws -> Value
    ) async throws -> Value {
        try await value(mode, context) { reader in
            Result { try reporting(reader) { try body(reader) } }
        }.get().get()
    }

    func reporting<Value>(_ reader: RecordReader, _ body: () throws -> Value) throws -> Value {
        do {
            return try body()
        } catch let failure as RecordReadFailure {
            throw failed(failure, of: reader)
        } catch let error as RecordStoreError {
            throw failed(.store(error), of: reader)
        }
    }

    /// The revision at which each built-in keyspace resumed after its restore, or 0. A closed one has no entry.
    func restoreMarks(_ mode: ReadMode, _ context: RequestContext) async throws(NodeError)
        -> [KeyspaceID: Int64]
    {
        var (marks, context) = ([KeyspaceID: Int64](), context)
        context.readsWhileClosed = true
        for keyspace in RecoveryService.keyspaces {
            let mark: Result<Int64?, NodeError> = await value(mode, context.with(keyspace)) {
                $0.restoreProgress.isClosed ? nil : $0.restoreMark.rawValue
            }
            marks[keyspace] = try mark.get()
        }
        return marks
    }

    var now: UTCTime { UTCTime(microseconds: clockMicroseconds) }
}
