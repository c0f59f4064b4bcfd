import Cryptography
import ObjectStorage
import Primitives
import RecordModel
import SnapshotArchive
import Threading

/// How new objects are sealed and protected.
package struct SealingPolicy: Sendable {
    package var recipients: [AgeRecipient]
    package var keepSeconds: Int64
    package var lockMode: ObjectLock.Mode?
    /// Added to locks, for objects on which later segments will depend.
    package var lockMarginSeconds: Int64

    package init(
        recipients: [AgeRecipient], keepSeconds: Int64, lockMode: ObjectLock.Mode?,
        lockMarginSeconds: Int64 = 0
    ) {
        self.recipients = recipients
        self.keepSeconds = keepSeconds
        self.lockMode = lockMode
        self.lockMarginSeconds = lockMarginSeconds
    }

    package func lock(keepingUntil time: UTCTime) -> ObjectLock? {
        lockMode.map { ObjectLock(mode: $0, until: time.adding(seconds: lockMarginSeconds)) }
    }
}

/// Seals and uploads the rows of a point or segment, and describes them in a manifest: `begin`, `append`…, `end` for
/// each keyspace, then `finish`.
package struct ManifestBuilder: Sendable {
    /// Packs that are compressed, sealed or uploaded at once. `append` waits at the limit.
    private static let uploadsMax = 2

    private struct Uploaded: Sendable {
        var pack: Pack
        var digest = LogicalDigest()
        var lastKey: Bytes
        var revision: Revision
        var times: ClosedRange<UInt64>
    }

    private let store: any ObjectStore
    private let policy: SealingPolicy
    private let kind: ChainManifest.Kind
    private let origin: ChainManifest.Origin
    private let keepUntil: UTCTime
    private let packBytes: Int
    private var keyspaces: [ChainManifest.Keyspace] = []
    private var details: [SealedDetails.Keyspace] = []
    private var users: (summary: ArchivedPolicy.Summary, encoded: Bytes?)?
    private var buffer: Bytes = []
    private var uploads: [Task<Uploaded, any Error>] = []
    private var uploaded: [Uploaded] = []

    package init(
        _ kind: ChainManifest.Kind, origin: ChainManifest.Origin, store: any ObjectStore,
        policy: SealingPolicy, now: UTCTime, packBytes: Int = Pack.bytesTarget
    ) {
        self.store = store
        self.policy = policy
        self.kind = kind
        self.origin = origin
        self.packBytes = packBytes
        keepUntil = now.adding(seconds: policy.keepSeconds)
    }

    /// - Parameter newest: at or after every change up to the point's revision.
    package mutating func begin(
        _ name: String, _ point: RestoreCommand.Point, after: Revision = .none, newest: UTCTime,
        metadata: KeyspaceMetadata, hasAllLeases: Bool = true, created: KeyspaceCreation? = nil
    ) {
        let gaps = point.skippedRevisions.gaps.map {
            ChainManifest.Gap(point: $0.point.rawValue, resumed: $0.resumed.rawValue)
        }
        keyspaces.append(
            ChainManifest.Keyspace(
                name: name, afterRevision: after.rawValue, revision: point.revision.rawValue,
                compactRevision: point.compactRevision.rawValue,
                historyFloor: point.historyFloor?.rawValue,
                skippedRevisions: gaps.isEmpty ? nil : gaps, lastWrite: newest, created: created))
        details.append(
            SealedDetails.Keyspace(
                digest: LogicalDigest(), metadata: metadata, hasAllLeases: hasAllLeases,
                lastKeys: []))
    }

    /// - Parameter rows: whole rows.
    package mutating func append(_ rows: Bytes) async throws {
        guard rows.count <= ArchiveLimits.packUncompressedBytesMax else {
            throw BackupProblem(.malformed, "a row of \(rows.count) bytes does not fit in a pack")
        }
        if buffer.count + rows.count > packBytes { try await closePack() }
        if buffer.isEmpty, kind == .point { buffer.reserveCapacity(packBytes) }
        buffer += rows
    }

    /// Waits for the keyspace's uploads.
    package mutating func end(rowCount: UInt64, digest: LogicalDigest, agreeing: Int, voters: Int)
        async throws
    {
        try await closePack()
        while !uploads.isEmpty { try await collect() }
        defer { uploaded = [] }
        let index = keyspaces.count - 1
        var keyspace = keyspaces[index]
        keyspace.packs = uploaded.map(\.pack)
        keyspace.rowCount = keyspace.packs.reduce(0) { $0 + UInt64($1.rowCount) }
        let received = uploaded.reduce(into: LogicalDigest()) { $0.add($1.digest) }
        guard keyspace.rowCount == rowCount, origin == .scheduled || received == digest else {
            throw BackupProblem(
                .digestMismatch,
                "keyspace \(keyspace.name): the rows received are not those that were sent")
        }
        (keyspace.agreeing, keyspace.voters) = (agreeing, voters)
        keyspace.firstWrite = uploaded.map(\.times.lowerBound).min().map(
            UTCTime.init(microseconds:))
        // Otherwise compaction has removed the last change, and only its upper bound is known.
        if uploaded.map(\.revision.rawValue).max() ?? 1 == keyspace.revision {
            keyspace.lastWrite = UTCTime(microseconds: uploaded.map(\.times.upperBound).max() ?? 0)
        }
        keyspaces[index] = keyspace
        details[index].digest = digest
        if kind == .point { details[index].lastKeys = uploaded.map(\.lastKey) }
    }

    /// - Parameter archived: a revision that an earlier manifest includes, and that a segment need not repeat.
    package mutating func add(_ policy: ArchivedPolicy, unless archived: UInt64? = nil) {
        let isIncluded = kind == .point || policy.revision != archived
        let summary = ArchivedPolicy.Summary(
            revision: policy.revision,
            changed: isIncluded && kind == .segment ? policy.changed : nil, isIncluded: isIncluded)
        users = (summary, isIncluded ? policy.encoded : nil)
    }

    /// The manifest, still without a place in the chain.
    ///
    /// - Parameter covered: nil if the source may have been behind the cluster.
    package func finish(cluster: ClusterID, covered: UTCTime?, now: UTCTime) throws -> ChainManifest
    {
        let sealed = try SealedDetails(keyspaces: details, policy: users?.encoded)
        var keyspaces = keyspaces
        for index in keyspaces.indices {
            keyspaces[index].stateDigest = try sealed.commitment(
                index, rowCount: keyspaces[index].rowCount)
        }
        return ChainManifest(
            kind: kind, origin: origin, clusterId: "\(cluster)", created: now,
            covered: covered ?? keyspaces.map(\.lastWrite).max() ?? now, keepUntil: keepUntil,
            recipients: policy.recipients.map(\.description), keyspaces: keyspaces,
            policy: users?.summary, sealed: try sealed.sealed(to: policy.recipients))
    }

    /// Packs that were uploaded stay until pruning removes them.
    package func abandon() { for upload in uploads { upload.cancel() } }

    private mutating func collect() async throws {
        uploaded.append(try await uploads.removeFirst().cancellableValue)
    }

    private mutating func closePack() async throws {
        guard !buffer.isEmpty else { return }
        if uploads.count == Self.uploadsMax { try await collect() }
        let lock = policy.lock(keepingUntil: keepUntil)
        // The cluster computes the digest of the very bytes that it seals.
        let isInCluster = origin == .scheduled
        uploads.append(
            TaskScope.spawn { [rows = buffer, store, policy] in
                let (result, file) = try await offload(isBackground: isInCluster) {
                    try Self.seal(rows, policy.recipients, digests: !isInCluster)
                }
                // The name is the hash of fresh ciphertext, so only an earlier attempt can have taken it.
                _ = try await store.create(result.pack.key, file, lock: lock)
                return result
            })
        buffer = []
    }

    private static func seal(
        _ rows: Bytes, _ recipients: [AgeRecipient], digests: Bool
    ) throws -> (Uploaded, file: Bytes) {
        var (rest, count, lastKey) = (rows[...], 0, rows[..<0])
        var (revision, first, last) = (Revision.none, UInt64.max, UInt64.min)
        while !rest.isEmpty {
            let row = try RowView(taking: &rest)
            (count, lastKey, revision) = (count + 1, row.key, max(revision, row.modRevision))
            (first, last) = (min(first, row.microseconds), max(last, row.microseconds))
        }
        let (pack, file) = try Pack.seal(rows, count: count, to: recipients)
        var result = Uploaded(
            pack: pack, lastKey: Bytes(lastKey), revision: revision, times: first...last)
        if digests { result.digest.add(rows: rows[...]) }
        return (result, file)
    }
}
