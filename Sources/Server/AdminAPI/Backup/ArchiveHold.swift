import Logging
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

    /// Only logs failures: if the hold is lost and history is compacted, the archive starts a new point.
    static func move(
        to positions: ArchivePositions, of cut: ArchiveSource.Cut, covered: UTCTime,
        _ source: ArchiveSource, _ logger: Logger
    ) async {
        let age = Int64(max(0, source.store.now.seconds(since: covered)).rounded())
        let left = max(seconds - age, secondsMin)
        for keyspace in RecoveryService.keyspaces {
            await attempt("move", keyspace, logger) {
                try await set(
                    positions[keyspace.name], seconds: left, source.store,
                    source.context.with(keyspace))
            }
        }
        _ = await cut.created.concurrentMap { keyspace in
            await attempt("move", keyspace.id, logger) {
                try await source.archive.hold(
                    keyspace, at: positions[keyspace.identity], seconds: left)
            }
        }
    }

    /// Only logs failures: a hold that stays expires.
    static func release(
        _ store: any Store, _ archive: ArchiveClient, _ context: RequestContext, _ logger: Logger
    )
        async
    {
        for keyspace in RecoveryService.keyspaces {
            await attempt("release", keyspace, logger) {
                try await set(.none, seconds: 0, store, context.with(keyspace))
            }
        }
        await attempt("release", .system, logger) {
            _ = try await archive.created(linearizable: false).concurrentMap { keyspace in
                await attempt("release", keyspace.id, logger) {
                    try await archive.hold(keyspace, at: .none, seconds: 0)
                }
            }
        }
    }

    private static func attempt(
        _ verb: String, _ keyspace: KeyspaceID, _ logger: Logger, _ body: () async throws -> Void
    ) async {
        do { try await body() } catch {
            guard !Task.isCancelled else { return }
            logger.warning(
                "failed to \(verb) the archive's hold",
                metadata: ["keyspace": "\(keyspace)", "error": "\(error)"])
        }
    }

    /// In a keyspace of which this member has a replica. A refusal is no error: the keyspace is closed, or the history
    /// is gone, and the archiver detects both.
    ///
    /// - Parameter seconds: 0 releases the hold.
    static func set(
        _ revision: Revision, seconds: Int64, _ store: any Store, _ context: RequestContext
    ) async throws {
        if seconds > 0 {
            _ = try await store.submit(
                .retention(.hold(name: name, revision: revision, seconds: seconds)), context
            ).get()
        } else if try await covered(store, context) != nil {
            _ = try await store.submit(.retention(.release(name: name)), context).get()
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
