import AccessModel
import BackupRepository
import ObjectStorage
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import SwiftProtobuf
import Threading
import WireProtocol

/// Turns the cluster's state into uploaded packs and the manifests that describe them.
struct ArchiveSource: Sendable {
    /// Rows of one keyspace at which a segment ends. The next one then follows at once.
    private static let segmentBytes = 32 << 20
    /// A segment lists all leases if there are no more than this, and otherwise those that its rows name.
    private static let leasesListedMax = 256

    /// The built-in keyspaces at one moment, and the created keyspaces that existed then.
    struct Cut: Sendable {
        var readers: [RecordReader] = []
        var created: [ArchiveClient.Keyspace] = []
        var holds: [PointHold] = []
        /// Taken before the reads, so they see every write acknowledged by then.
        var covered: UTCTime
        /// Read after the records, so that records written under authentication never come without it.
        var policy: ArchivedPolicy?

        /// - Parameter isHeld: keep the history floors where they are, until `release`.
        init(
            _ store: any Store, _ context: RequestContext, archive: ArchiveClient,
            linearizable: Bool = true,
            isHeld: Bool
        ) async throws(NodeError) {
            var context = context
            context.readsWhileClosed = true
            for keyspace in RecoveryService.keyspaces where isHeld {
                holds.append(await PointHold(store, context.with(keyspace)))
            }
            let mode = ReadMode(linearizable: linearizable)
            covered = store.now
            do throws(NodeError) {
                for keyspace in RecoveryService.keyspaces {
                    readers.append(
                        try await store.value(mode, context.with(keyspace), { $0 }).get())
                }
                created = try await archive.created(linearizable: linearizable)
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
    let archive: ArchiveClient
    let context: RequestContext
    let repository: any ObjectStore
    let policy: SealingPolicy

    func cut(isHeld: Bool) async throws(NodeError) -> Cut {
        try await Cut(store, context, archive: archive, isHeld: isHeld)
    }

    /// The revisions between which each keyspace of the cut has its history, by identity.
    func histories(_ cut: Cut) async throws -> [String: (floor: Revision, revision: Revision)] {
        var found: [String: (floor: Revision, revision: Revision)] = [:]
        for reader in cut.readers {
            found[reader.keyspace.name] = (reader.historyFloor, reader.revision)
        }
        let results = await cut.created.concurrentMap {
            keyspace -> Result<Spine_V1_ArchivePosition, any Error> in
            do { return .success(try await archive.position(of: keyspace)) } catch {
                return .failure(error)
            }
        }
        for (keyspace, result) in zip(cut.created, results) {
            let position = try result.get()
            found[keyspace.identity] = (
                Revision(position.historyFloor), Revision(position.revision)
            )
        }
        return found
    }

    private func builder(_ kind: ChainManifest.Kind) -> ManifestBuilder {
        // A segment that fails is made again at once, but a point would lose all that it has uploaded.
        ManifestBuilder(
            kind, origin: .scheduled,
            store: kind == .point ? repository.retrying(.patient) : repository,
            policy: policy, now: store.now)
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
        for keyspace in cut.created {
            let stream = try await archive.point(
                of: keyspace, .with { ($0.confirm, $0.withMetadata) = (true, true) })
            while let chunk = try await stream.next() {
                try await builder.add(try keyspace.completing(chunk), of: keyspace)
            }
        }
        return try await offload(isBackground: true) { [builder] in
            try builder.finish(cluster: store.cluster, covered: cut.covered, now: store.now)
        }
    }

    /// The changes after `positions`.
    ///
    /// - Parameter archivedPolicy: the revision of the policy that the previous segment stated.
    /// - Returns: also whether changes were left for the next segment. nil if an expunge since the cut has
    ///   kept the replicas from confirming the changes: they must be read again.
    func segment(_ cut: Cut, after positions: ArchivePositions, archivedPolicy: UInt64? = nil)
        async throws -> (
            ChainManifest, hasMore: Bool
        )?
    {
        var builder = builder(.segment)
        defer { builder.abandon() }
        if let policy = cut.policy { builder.add(policy, unless: archivedPolicy) }
        var (covered, hasMore) = (cut.covered, false)
        func leave(from microseconds: UInt64) {
            covered = min(covered, UTCTime(microseconds: microseconds).adding(microseconds: -1))
            hasMore = true
        }
        for reader in cut.readers {
            let after = positions[reader.keyspace.name]
            let changes: Changes
            do {
                changes = try await work(on: reader) {
                    try Changes(of: reader, after: after, store, context)
                }
            } catch let error as UnconfirmedRows {
                if await hasExpunge(since: reader) { return nil }
                throw error
            }
            var point = reader.restorePoint
            point.revision = changes.export.through
            point.skippedRevisions = point.skippedRevisions.crossed(by: after...point.revision)
            builder.begin(
                reader.keyspace.name, point, after: after,
                newest: UTCTime(microseconds: reader.newestTimestamp.microseconds),
                metadata: changes.metadata, hasAllLeases: changes.hasAllLeases)
            for rows in changes.export.chunks { try await builder.append(rows) }
            try await builder.end(
                rowCount: changes.export.count, digest: changes.export.digest,
                agreeing: changes.agreement?.agreeing ?? 0, voters: changes.agreement?.voters ?? 0)
            if let next = changes.export.nextTimestamp { leave(from: next.microseconds) }
        }
        for keyspace in cut.created {
            let after = positions[keyspace.identity]
            let stream = try await archive.changes(of: keyspace, after: after)
            let summary = try await stream.next()?.summary ?? .init()
            while let chunk = try await stream.next()?.chunk {
                try await builder.add(
                    chunk, of: keyspace, after: after, hasAllLeases: summary.hasAllLeases_p)
            }
            if summary.nextTimestampUs > 0 { leave(from: summary.nextTimestampUs) }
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

    /// One keyspace's part of a segment.
    struct Changes: Sendable {
        var export: ChangeExport
        var metadata: KeyspaceMetadata
        var hasAllLeases: Bool
        /// nil without rows.
        var agreement: ReplicaAgreement?

        /// Blocks until a majority of the replicas has confirmed the rows.
        init(
            of reader: RecordReader, after: Revision, _ store: any Store, _ context: RequestContext
        ) throws {
            export = try reader.exportChanges(after: after, bytesTarget: segmentBytes)
            var leases = try reader.leases(from: LeaseID(.min), limit: leasesListedMax + 1)
            hasAllLeases = leases.count <= leasesListedMax && export.nextTimestamp == nil
            if !hasAllLeases { leases = try export.leases.compactMap { try reader.lease($0) } }
            metadata = try reader.metadata(leases: leases)
            guard export.count > 0 else { return }
            agreement = try Confirmation(
                export.digest, of: .changes(after: after, through: export.through), store,
                context.with(reader.keyspace)
            ).wait()
        }
    }
}

extension ManifestBuilder {
    /// Takes the next part of a created keyspace's stream.
    fileprivate mutating func add(
        _ chunk: Spine_V1_SnapshotChunk, of keyspace: ArchiveClient.Keyspace,
        after: Revision = .none, hasAllLeases: Bool = true
    ) async throws {
        let invalid = ArchiveClient.Failure(
            keyspace: keyspace.id, reason: "its replica sent an invalid stream")
        switch chunk.part {
        case .keyspaceStart(let start):
            guard let skipped = SkippedRevisions(wire: start.skippedRevisions) else {
                throw invalid
            }
            let point = RestoreCommand.Point(
                revision: Revision(Int64(clamping: start.revision)),
                compactRevision: Revision(Int64(clamping: start.compactRevision)),
                historyFloor: start.hasHistoryFloor
                    ? Revision(Int64(clamping: start.historyFloor)) : nil,
                skippedRevisions: skipped)
            begin(
                keyspace.id.name, point, after: after,
                newest: UTCTime(microseconds: start.timestampUs),
                metadata: try KeyspaceMetadata(decoding: Bytes(start.metadata)[...]),
                hasAllLeases: hasAllLeases,
                created: keyspace.created)
        case .rows(let rows): try await append(Bytes(rows.encodedRows))
        case .keyspaceEnd(let last):
            guard let digest = LogicalDigest(bytes: Bytes(last.digest)) else { throw invalid }
            try await end(
                rowCount: last.rowCount, digest: digest, agreeing: Int(last.agreeing),
                voters: Int(last.voters))
        case .end, nil: throw invalid
        }
    }
}

extension SkippedRevisions {
    /// A segment states only the gaps among its own revisions, such as the one before a re-created keyspace's first write.
    func crossed(by revisions: ClosedRange<Revision>) -> SkippedRevisions {
        SkippedRevisions(
            gaps.filter { revisions.contains($0.point) && revisions.contains($0.resumed) }) ?? .none
    }
}
