import AccessModel
import BackupRepository
import ObjectStorage
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Threading

/// Turns this member's state into uploaded packs and the manifests that describe them.
struct ArchiveSource: Sendable {
    /// Rows of one keyspace at which a segment ends. The next one then follows at once.
    private static let segmentBytes = 32 << 20
    /// A segment lists all leases if there are no more than this, and otherwise those that its rows name.
    private static let leasesListedMax = 256

    /// Every keyspace at one moment.
    struct Cut: Sendable {
        var readers: [RecordReader] = []
        var holds: [PointHold] = []
        /// Taken before the reads, so they see every write acknowledged by then.
        var covered: UTCTime
        /// Read after the records, so that records written under authentication never come without it.
        var policy: ArchivedPolicy?

        /// - Parameter isHeld: keep the history floors where they are, until `release`.
        init(
            _ store: any Store, _ context: RequestContext, mode: ReadMode = .linearizable,
            isHeld: Bool
        ) async throws(NodeError) {
            for keyspace in RecoveryService.keyspaces where isHeld {
                holds.append(await PointHold(store, context.with(keyspace)))
            }
            covered = store.now
            do throws(NodeError) {
                for keyspace in RecoveryService.keyspaces {
                    readers.append(
                        try await store.value(mode, context.with(keyspace), { $0 }).get())
                }
                policy = try await Self.readPolicy(store, context, mode)
            } catch {
                Task { [holds] in for hold in holds { await hold.release() } }
                throw error
            }
        }

        private static func readPolicy(
            _ store: any Store, _ context: RequestContext, _ mode: ReadMode
        ) async throws(NodeError) -> ArchivedPolicy? {
            let found = await store.value(mode, context.with(.system)) { reader in
                Result { () throws(RecordReadFailure) in try reader.record(ArchivedPolicy.recordKey)
                }
                .mapError { store.failed($0, of: reader) }
            }
            guard let record = try found.get().get() else { return nil }
            guard let policy = try? Policy(decoding: record.value) else {
                throw .storage("group 0's record of the users and roles cannot be decoded")
            }
            guard policy.isEnabled else { return nil }
            return ArchivedPolicy(
                revision: policy.revision,
                changed: UTCTime(microseconds: record.timestamp.microseconds),
                encoded: policy.withoutCredentials.encoded)
        }

        func release() async { for hold in holds { await hold.release() } }
    }

    let store: any Store
    let context: RequestContext
    let repository: any ObjectStore
    let policy: SealingPolicy

    private func builder(_ kind: ChainManifest.Kind) -> ManifestBuilder {
        ManifestBuilder(kind, origin: .scheduled, store: repository, policy: policy, now: store.now)
    }

    private func work<Value: Sendable>(
        on reader: RecordReader, _ body: @escaping @Sendable () throws -> Value
    ) async throws -> Value {
        try Task.checkCancellation()
        return try await offload(isBackground: true) { try store.reporting(reader, body) }
    }

    func point(_ cut: Cut) async throws -> ChainManifest {
        var builder = builder(.point)
        defer { builder.abandon() }
        if let policy = cut.policy { builder.add(policy) }
        for reader in cut.readers {
            let (export, metadata) = try await work(on: reader) {
                (
                    try ConfirmedExport(reader, holds: cut.holds, store, context),
                    try reader.metadata()
                )
            }
            builder.begin(
                reader.keyspace.name, reader.restorePoint,
                newest: UTCTime(microseconds: reader.newestTimestamp.microseconds),
                metadata: metadata)
            while let rows = try await work(on: reader, { try export.next() }) {
                try await builder.append(rows)
            }
            try await builder.end(
                rowCount: export.count, digest: export.digest,
                agreeing: export.agreement?.agreeing ?? 0,
                voters: export.agreement?.voters ?? 0)
        }
        return try await offload(isBackground: true) { [builder] in
            try builder.finish(cluster: store.cluster, covered: cut.covered, now: store.now)
        }
    }

    /// The changes after `positions`, one for each keyspace.
    ///
    /// - Parameter archivedPolicy: the revision of the policy that the previous segment stated.
    /// - Returns: also whether changes were left for the next segment. nil if an expunge since the cut has
    ///   kept the replicas from confirming the changes: they must be read again.
    func segment(_ cut: Cut, after positions: [Revision], archivedPolicy: UInt64? = nil)
        async throws -> (
            ChainManifest, hasMore: Bool
        )?
    {
        var builder = builder(.segment)
        defer { builder.abandon() }
        if let policy = cut.policy { builder.add(policy, unless: archivedPolicy) }
        var (covered, hasMore) = (cut.covered, false)
        for (reader, after) in zip(cut.readers, positions) {
            let changes: Changes
            do {
                changes = try await work(on: reader) { try self.changes(of: reader, after: after) }
            } catch let error as UnconfirmedRows {
                if await hasExpunge(since: reader) { return nil }
                throw error
            }
            var point = reader.restorePoint
            point.revision = changes.export.through
            point.skippedRevisions = .none
            builder.begin(
                reader.keyspace.name, point, after: after,
                newest: UTCTime(microseconds: reader.newestTimestamp.microseconds),
                metadata: changes.metadata, hasAllLeases: changes.hasAllLeases)
            for rows in changes.export.chunks { try await builder.append(rows) }
            try await builder.end(
                rowCount: changes.export.count, digest: changes.export.digest,
                agreeing: changes.agreement?.agreeing ?? 0, voters: changes.agreement?.voters ?? 0)
            if let next = changes.export.nextTimestamp {
                covered = min(
                    covered, UTCTime(microseconds: next.microseconds).adding(microseconds: -1))
                hasMore = true
            }
        }
        return (
            try builder.finish(cluster: store.cluster, covered: covered, now: store.now), hasMore
        )
    }

    private func hasExpunge(since old: RecordReader) async -> Bool {
        let found = await store.value(.linearizable, context.with(old.keyspace)) { $0 }
        guard case .success(let reader) = found else { return false }
        return (try? await work(on: reader) { try reader.hasExpunge(after: old.revision) }) == true
    }

    private struct Changes: Sendable {
        var export: ChangeExport
        var metadata: KeyspaceMetadata
        var hasAllLeases: Bool
        /// nil without rows.
        var agreement: ReplicaAgreement?
    }

    private func changes(of reader: RecordReader, after: Revision) throws -> Changes {
        let export = try reader.exportChanges(after: after, bytesTarget: Self.segmentBytes)
        var leases = try reader.leases(from: LeaseID(.min), limit: Self.leasesListedMax + 1)
        let hasAllLeases = leases.count <= Self.leasesListedMax && export.nextTimestamp == nil
        if !hasAllLeases { leases = try export.leases.compactMap { try reader.lease($0) } }
        var changes = Changes(
            export: export, metadata: try reader.metadata(leases: leases),
            hasAllLeases: hasAllLeases)
        guard export.count > 0 else { return changes }
        changes.agreement = try Confirmation(
            export.digest, of: .changes(after: after, through: export.through), store,
            context.with(reader.keyspace)
        ).wait()
        return changes
    }
}
