import BackupRepository
import ObjectStorage
import OutgoingHTTP
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import SwiftProtobuf
import Threading
import Transfers
import WireProtocol

/// What the coordinator of the backups asks of the cluster's groups.
struct ArchiveSource: Sendable {
    /// Versions of a shard map that are read at once.
    private static let mapsPerRead = 16

    let store: any Store
    let archive: ArchiveClient
    let context: RequestContext
    let repository: any ObjectStore
    let settings: BackupSettings
    let policy: SealingPolicy

    func builder(_ kind: ChainManifest.Kind, cut: UTCTime) -> ManifestBuilder {
        var builder = ManifestBuilder(
            kind, origin: .scheduled, store: repository, policy: policy, now: cut)
        builder.settings = archive.settings().text
        return builder
    }

    func finish(_ builder: ManifestBuilder, covered: UTCTime) async throws -> ChainManifest {
        try await offload {
            var builder: ManifestBuilder = builder
            builder.needsLevelSix = store.clusterLevel >= .six
            return try builder.finish(cluster: store.cluster, covered: covered, now: store.now)
        }
    }

    /// Starts the archive at each group's present revision.
    func holdHistory(of groups: [ArchiveGroup], covered: UTCTime) async throws -> [ArchivePosition]
    {
        try await groups.concurrentMap { group -> Result<ArchivePosition, any Error> in
            do {
                let revision = Revision(try await archive.position(of: group).revision)
                try await archive.hold(group, at: revision, seconds: ArchiveHold.seconds)
                return .success(ArchivePosition(of: group, revision: revision, covered: covered))
            } catch {
                return .failure(error)
            }
        }.map { try $0.get() }
    }

    /// The key ranges of replaced shards, by identity. Manifests have them only in sealed form, so they come from the
    /// earlier versions of the shard maps.
    func keys(of shards: [ArchivePosition], replacedBy groups: [ArchiveGroup]) async throws
        -> [String: KeyInterval]
    {
        var found: [String: KeyInterval] = [:]
        for (keyspace, shards) in Dictionary(grouping: shards, by: \.id.whole) {
            guard let live = groups.first(where: { $0.id.whole == keyspace })?.map else { continue }
            let own = shards.filter { $0.shardOf == live.identity }
            let keys = try await store.reading(.serializable, context.with(.system)) {
                try Self.keys(of: Set(own.map(\.id)), in: live, $0)
            }
            for shard in own { found[shard.identity] = keys[shard.id] }
        }
        return found
    }

    private static func keys(of shards: Set<KeyspaceID>, in live: ShardMap, _ reader: RecordReader)
        throws -> [KeyspaceID: KeyInterval]
    {
        var (found, before): ([KeyspaceID: KeyInterval], Revision?) = ([:], nil)
        while !shards.isSubset(of: found.keys) {
            let versions = try reader.history(
                of: ShardMap.recordPrefix + live.keyspace.name.utf8, limit: mapsPerRead,
                before: before)
            guard let oldest = versions.last else { break }
            for version in versions {
                guard case .put(let record) = version.kind,
                    case let map = try ShardMap(decoding: record.value),
                    map.incarnation == live.incarnation
                else { continue }
                for shard in map.shards { found[map.keyspace.shard(shard.number)] = shard.keys }
            }
            before = oldest.modRevision
        }
        return found
    }

    /// - Parameter base: of a differential point: the groups' positions in its full point.
    func uploadPoint(
        of group: ArchiveGroup, on base: SegmentPlanner<ManifestPart>?,
        among groups: [ArchiveGroup], _ moments: PointMoments
    )
        async throws -> GroupUpload.Result
    {
        let moment = try await moments.moment(of: group)
        let own = groups.filter { $0.id.whole == group.id.whole }
        let replaced = try await keys(of: base?.replacedShards(by: own) ?? [], replacedBy: own)
        let origin = base?.origin(of: group, among: own, replaced: replaced)
        return try await upload(
            group, isPoint: true, after: origin?.after, archived: origin?.archived ?? []
        ).reaching { part in
            guard let moment, let floor = part.keyspace.point?.floor(in: group.id) else {
                return nil
            }
            return moment.isKept(by: group, floor: floor) ? moment.time : nil
        }
    }

    /// - Parameter after: nil for all rows.
    func upload(_ group: ArchiveGroup, isPoint: Bool, after: Revision?, archived: [ArchivedRange])
        async throws
        -> GroupUpload.Result
    {
        let request = GroupUpload.Request(
            settings: settings, incarnation: group.created?.incarnation ?? 0, isPoint: isPoint,
            after: after,
            archived: archived)
        let result = try await archive.upload(group, request)
        guard case .uploaded(let part, _) = result else { return result }
        do {
            try await ChainMonitor.checkPresence(
                of: part.keyspace.allPacks,
                in: isPoint ? repository.retrying(.patient) : repository)
        } catch let problem as BackupProblem {
            throw ArchiveClient.Failure(
                keyspace: group.id,
                reason:
                    "\(problem), although its replica stored it; every member must have the same repository at \(settings.repository)"
            )
        }
        return result
    }
}
