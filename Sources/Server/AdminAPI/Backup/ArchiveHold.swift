import AccessControl
import Logging
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Transfers
import WireProtocol

/// The hold that keeps changes from being compacted before they are archived.
///
/// It expires a fixed time after the moment through which the archive is complete. So an unreachable repository
/// cannot pin history for long, and every member can tell the archive's age from the expiry.
enum ArchiveHold {
    private static let name = RetentionHold.archiveName
    static let seconds: Int64 = 3_600
    /// For an archive that is far behind, but advancing.
    private static let secondsMin: Int64 = 300

    /// For a restore's activation: keeps the group's history until it is archived. nil without backups.
    static func atActivation(in store: any Store) async throws(EtcdError) -> RetentionHold? {
        let records: BackupRecords
        do { records = try await BackupRecords.read(.serializable, store, .system) } catch {
            throw EtcdError(error as? NodeError ?? .storage("\(error)"))
        }
        return records.settings.map { _ in
            RetentionHold(
                name: name, revision: .initial,
                expiry: store.now.adding(seconds: seconds).microseconds)
        }
    }

    /// - Parameter age: of the moment through which the archive is complete, in seconds.
    static func seconds(atAge age: Double, _ settings: BackupSettings) -> Int64 {
        max(
            seconds - Int64(max(0, age).rounded()), secondsMin + 3 * settings.archiveIntervalSeconds
        )
    }

    /// `covered`, rounded down so that it changes rarely; nil while it can be computed from a hold's expiry.
    static func stalledSince(_ covered: UTCTime, at now: UTCTime, _ settings: BackupSettings)
        -> UTCTime?
    {
        let age = now.seconds(since: covered)
        guard seconds(atAge: age, settings) > seconds - Int64(max(0, age).rounded()) else {
            return nil
        }
        let step = UInt64(secondsMin) * 1_000_000
        return UTCTime(microseconds: covered.microseconds / step * step)
    }

    /// Only logs failures: if the hold is lost and history is compacted, the archive starts a new point.
    ///
    /// - Parameter seconds: 0 releases it.
    static func move(
        in group: ArchiveGroup, to revision: Revision, seconds: Int64, _ archive: ArchiveClient,
        _ logger: Logger
    ) async {
        await attempt("move", group.id, logger) {
            try await archive.hold(group, at: revision, seconds: seconds)
        }
    }

    /// Renews it at the group's history floor. Only logs failures.
    static func keepAll(in group: ArchiveGroup, _ archive: ArchiveClient, _ logger: Logger) async {
        await attempt("renew", group.id, logger) {
            let floor = Revision(try await archive.position(of: group).historyFloor)
            try await archive.hold(group, at: max(floor, .initial), seconds: seconds)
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
    /// The parameters are those of `ArchiveClient.hold`.
    static func set(
        _ revision: Revision, seconds: Int64, point: UInt32 = 0, _ store: any Store,
        _ context: RequestContext
    ) async throws {
        let name =
            point == 0 ? name : Bytes((RetentionHold.backupPrefix + String(point, radix: 16)).utf8)
        if seconds > 0 {
            _ = try await store.submit(
                .retention(.hold(name: name, revision: revision, seconds: seconds)), context
            ).get()
        } else if try await covered(store, context) != nil || point != 0 {
            _ = try await store.submit(.retention(.release(name: name)), context).get()
        }
    }

    /// To within a second. nil without a hold.
    static func covered(_ store: any Store, _ context: RequestContext) async throws -> UTCTime? {
        try await store.reading(.serializable, context) { reader in
            guard !reader.restoreProgress.isClosed else { return nil }
            return try reader.retentionStatus().holds.first { $0.name == name }
                .map { UTCTime(microseconds: $0.expiry).adding(seconds: -seconds) }
        }
    }
}
