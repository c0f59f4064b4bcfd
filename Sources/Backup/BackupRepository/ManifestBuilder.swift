import Cryptography
import ObjectStorage
import Primitives
import RecordModel
import Transfers

/// How new objects are sealed and protected.
package struct SealingPolicy: Sendable {
    package var recipients: [AgeRecipient]
    package var keepSeconds: Int64
    /// For segments; nil for `keepSeconds`.
    package var keepArchiveSeconds: Int64?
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

    package func keepUntil(_ kind: ChainManifest.Kind, from time: UTCTime) -> UTCTime {
        time.adding(seconds: kind == .segment ? keepArchiveSeconds ?? keepSeconds : keepSeconds)
    }

    package func lock(keepingUntil time: UTCTime) -> ObjectLock? {
        lockMode.map { ObjectLock(mode: $0, until: time.adding(seconds: lockMarginSeconds)) }
    }
}

/// Describes a point or segment in a manifest: for each group, `add` a part that a replica has uploaded, or upload one
/// with `begin`, `append`… and `end`; then `finish`.
package struct ManifestBuilder: Sendable {
    private let policy: SealingPolicy
    private let kind: ChainManifest.Kind
    private let origin: ChainManifest.Origin
    private let keepUntil: UTCTime
    private var writer: PartWriter
    private var parts: [ManifestPart] = []
    /// Of a differential point.
    package var base: ChainManifest.Link?
    /// As in `ChainManifest`.
    package var settings = ""
    package var splitBytes: [String: UInt64] = [:]
    /// The rows may need cluster level 6, so release 0.5.0 must refuse the manifest.
    package var needsLevelSix: Bool = false
    /// Of each group of a segment that is not behind.
    private var settledParts: [UTCTime?] = []
    /// False for a point whose source has not tried to bring its shards to one moment.
    private var statesMoments: Bool
    private var users: (summary: ArchivedPolicy.Summary, encoded: Bytes?)?

    package init(
        _ kind: ChainManifest.Kind, origin: ChainManifest.Origin, store: any ObjectStore,
        policy: SealingPolicy, now: UTCTime, packBytes: Int = Pack.bytesTarget
    ) {
        self.policy = policy
        self.kind = kind
        self.origin = origin
        statesMoments = origin == .scheduled
        keepUntil = policy.keepUntil(kind, from: now)
        writer = PartWriter(
            kind, origin: origin, store: store, policy: policy, now: now, packBytes: packBytes)
    }

    /// - Parameter newest: at or after every change up to the point's revision.
    package mutating func begin(
        _ name: String, _ point: RestoreCommand.Point, after: Revision = .none, newest: UTCTime,
        metadata: KeyspaceMetadata, created: KeyspaceCreation? = nil
    ) {
        parts.append(
            ManifestPart(
                name, point, after: after, newest: newest, metadata: metadata, created: created))
    }

    /// - Parameter rows: whole rows.
    package mutating func append(_ rows: Bytes) async throws { try await writer.append(rows) }

    /// - Parameter rows: as for `PartWriter.appendIndex`.
    package mutating func appendIndex(_ rows: Bytes) async throws {
        try await writer.appendIndex(rows)
    }

    /// Waits for the keyspace's uploads.
    package mutating func end(rowCount: UInt64, digest: LogicalDigest, agreeing: Int, voters: Int)
        async throws
    {
        let head = parts.removeLast()
        parts.append(
            try await writer.finish(
                head, rowCount: rowCount, digest: digest, agreeing: agreeing, voters: voters))
    }

    /// For a part that `begin` has added.
    package mutating func add(_ documents: ArchivedDocuments?, to name: String) {
        guard let index = parts.firstIndex(where: { $0.keyspace.name == name }) else { return }
        parts[index].keyspace.documents = documents
    }

    /// Adds a group to a point. Its replica may know a later shard map than the point's.
    package mutating func add(_ part: ManifestPart, of group: ArchiveGroup) {
        var part = part
        (part.keyspace.created, part.keyspace.shardOf) = (group.created, group.map?.identity)
        part.details.metadata.shardMap = group.map?.settled
        parts.append(part)
    }

    /// Adds a group to a segment.
    ///
    /// - Parameter covered: the manifest's.
    package mutating func add(_ entry: SegmentPlanner<ManifestPart>.Entry, covered: UTCTime) {
        let position = entry.position
        var part =
            entry.delivery?.part
            ?? ManifestPart(
                position.id.name,
                RestoreCommand.Point(revision: position.revision, compactRevision: .none),
                after: position.revision, newest: UTCTime(microseconds: 0),
                metadata: KeyspaceMetadata(), hasAllLeases: false)
        (part.keyspace.created, part.keyspace.shardOf) = (position.created, position.shardOf)
        part.keyspace.covered = position.covered < covered ? position.covered : nil
        part.keyspace.isStalled = entry.delivery == nil ? true : nil
        part.keyspace.ancestors = entry.ancestors?.map {
            ChainManifest.Ancestor(identity: $0.identity, revision: $0.archived.revision.rawValue)
        }
        part.details.metadata.shardMap = entry.map
        let settled = part.keyspace.settled.take()
        if part.keyspace.covered == nil, !part.isClosed { settledParts.append(settled) }
        parts.append(part)
    }

    /// - Parameter archived: a revision that an earlier manifest includes, and that a segment need not repeat.
    package mutating func add(_ policy: ArchivedPolicy, unless archived: UInt64? = nil) {
        let isIncluded = kind == .point || policy.revision != archived
        let summary = ArchivedPolicy.Summary(
            revision: policy.revision,
            changed: isIncluded && kind == .segment ? policy.changed : nil, isIncluded: isIncluded)
        users = (summary, isIncluded ? policy.encoded : nil)
    }

    /// For the parts that `begin` has added.
    package mutating func state(_ moments: [String: UTCTime?]) {
        if !moments.isEmpty { statesMoments = true }
        for index in parts.indices {
            parts[index].moment = parts[index].keyspace.shardOf.flatMap { moments[$0] ?? nil }
        }
    }

    /// Of the keyspaces whose shards have all reached the same one.
    private var moments: [String: UTCTime]? {
        let shards = parts.compactMap { part in part.keyspace.shardOf.map { ($0, part.moment) } }
        guard statesMoments, !shards.isEmpty else { return nil }
        return Dictionary(shards) { $0 == $1 ? $0 : nil }.compactMapValues(\.self)
    }

    /// A keyspace that is created after the cut may date its writes by a clock that is behind the coordinator's.
    private func settled(cut: UTCTime?) -> UTCTime? {
        guard let cut, !settledParts.isEmpty, !settledParts.contains(nil) else { return nil }
        let skew = Int64(TransactionLimits.skewMax)
        return settledParts.compactMap(\.self).reduce(cut.adding(microseconds: -skew), min)
    }

    /// The manifest, still without a place in the chain.
    ///
    /// - Parameter covered: nil if the source may have been behind the cluster.
    package func finish(cluster: ClusterID, covered: UTCTime?, now: UTCTime) throws -> ChainManifest
    {
        let sealed = try SealedDetails(keyspaces: parts.map(\.details), policy: users?.encoded)
        var keyspaces = parts.map(\.keyspace)
        for index in keyspaces.indices {
            keyspaces[index].stateDigest = try sealed.commitment(
                index, rowCount: keyspaces[index].rowCount)
        }
        let unchanged = keyspaces.indices.filter { keyspaces[$0].isUnchanged }
        if kind == .segment, unchanged.count >= UnchangedGroups.countMin,
            let latest = unchanged.map({ keyspaces[$0].lastWrite }).max()
        {
            // It is only an upper bound, and each distinct time would need a template.
            for index in unchanged { keyspaces[index].lastWrite = latest }
        }
        return ChainManifest(
            formatVersion: needsLevelSix || keyspaces.contains { $0.documents?.sharedLists != nil }
                ? 6 : 5,
            kind: kind, origin: origin, base: base, clusterId: "\(cluster)", created: now,
            covered: covered ?? keyspaces.map(\.lastWrite).max() ?? now, keepUntil: keepUntil,
            recipients: policy.recipients.map(\.description), keyspaces: keyspaces,
            policy: users?.summary, settings: settings.isEmpty ? nil : settings,
            splitBytes: splitBytes.isEmpty ? nil : splitBytes, moments: moments,
            settled: settled(cut: covered),
            sealed: try sealed.sealed(to: policy.recipients))
    }

    /// Packs that were uploaded stay until pruning removes them.
    package func abandon() { writer.abandon() }
}
