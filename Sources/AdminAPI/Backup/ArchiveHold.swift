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
    private static let seconds: Int64 = 3_600
    /// For an archive that is far behind, but advancing.
    private static let secondsMin: Int64 = 300

    /// Does its best: if the hold is lost and history is compacted, the archive starts a new point.
    static func move(
        to revisions: [Revision], covered: UTCTime, _ store: any Store, _ context: RequestContext
    ) async {
        for (keyspace, revision) in zip(RecoveryService.keyspaces, revisions) {
            let age = Int64(max(0, store.now.seconds(since: covered)).rounded())
            let command = RetentionCommand.hold(
                name: name, revision: revision, seconds: max(seconds - age, secondsMin))
            _ = await store.submit(.retention(command), context.with(keyspace))
        }
    }

    static func release(_ store: any Store, _ context: RequestContext) async {
        for keyspace in RecoveryService.keyspaces {
            let context = context.with(keyspace)
            guard (try? await covered(store, context)) != nil else { continue }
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
