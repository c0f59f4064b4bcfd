import Primitives
import RecordModel
import RecordStore
import StoreAPI

/// The hold that keeps changes from being compacted before they are archived.
///
/// It expires a fixed time after the moment through which the archive is complete. So an unreachable repository
/// cannot pin history for long, and every member can tell the archive's age from the expiry.
enum ArchiveHold {
    static let name = Bytes((RetentionHold.backupPrefix + "archive").utf8)
    static let seconds: Int64 = 3_600
    /// For an archive that is far behind, but advancing.
    private static let secondsMin: Int64 = 300

    /// Does its best: if the hold is lost and history is compacted, the archive starts a new point.
    static func move(
        to positions: ArchivePositions, of cut: ArchiveSource.Cut, covered: UTCTime,
        _ source: ArchiveSource
    ) async {
        let age = Int64(max(0, source.store.now.seconds(since: covered)).rounded())
        let left = max(seconds - age, secondsMin)
        for keyspace in RecoveryService.keyspaces {
            await set(
                positions[keyspace.name], seconds: left, source.store, source.context.with(keyspace)
            )
        }
        _ = await cut.created.concurrentMap {
            try? await source.archive.hold($0, at: positions[$0.identity], seconds: left)
        }
    }

    static func release(_ store: any Store, _ archive: ArchiveClient, _ context: RequestContext)
        async
    {
        for keyspace in RecoveryService.keyspaces {
            await set(.none, seconds: 0, store, context.with(keyspace))
        }
        _ = await (try? archive.created(linearizable: false))?.concurrentMap {
            try? await archive.hold($0, at: .none, seconds: 0)
        }
    }

    /// In a keyspace of which this member has a replica.
    ///
    /// - Parameter seconds: 0 releases the hold.
    static func set(
        _ revision: Revision, seconds: Int64, _ store: any Store, _ context: RequestContext
    ) async {
        if seconds > 0 {
            _ = await store.submit(
                .retention(.hold(name: name, revision: revision, seconds: seconds)), context)
        } else if (try? await covered(store, context)) != nil {
            _ = await store.submit(.retention(.release(name: name)), context)
        }
    }

    /// To within a second. nil without a hold.
    static func covered(_ store: any Store, _ context: RequestContext) async throws -> UTCTime? {
        try await store.reading(.serializable, context) { reader in
            try reader.retentionStatus().holds.first { $0.name == name }
                .map { UTCTime(microseconds: $0.expiry).adding(seconds: -seconds) }
        }
    }
}
