import AccessControl
import Logging
import MultiRaft
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Transfers
import WireProtocol

/// What the archive needs when a keyspace is created or deleted.
extension BackupScheduler {
    /// Above the default archive interval, and below a client's default timeout.
    private static let archiveWaitMax: Duration = .seconds(8)

    /// Keeps a new keyspace's history until its first segment, if backups are enabled.
    func holdHistory(of keyspace: KeyspaceID) async {
        do {
            guard try await BackupRecords.read(.serializable, store, .system).settings != nil
            else { return }
            let groups = try await archive.created().filter { $0.id.whole == keyspace }
            let failures = await groups.concurrentMap { [archive] group -> (any Error)? in
                var failure: (any Error)?
                // Its replicas may still be opening.
                for _ in 0..<40 {
                    do {
                        try await archive.hold(group, at: .initial, seconds: ArchiveHold.seconds)
                        return nil
                    } catch { failure = error }
                    try? await Task.sleep(for: .milliseconds(50))
                }
                return failure
            }
            for case let failure? in failures { throw failure }
        } catch {
            logger.warning(
                "the history of keyspace \(keyspace) is not held; a compaction before its first segment would break the archive: \(error)"
            )
        }
    }

    /// Whether a restore has filled one of these shards, and the archive may not have its rows yet. A shard that replaces
    /// it could deliver only changes.
    ///
    /// - Parameter time: by when they were open.
    func lacksRestoredRows(of shards: [KeyspaceID], asOf time: UTCTime) async throws -> Bool {
        let placements = try await store.keyspaces(linearizable: false, .system).get().placements
        guard
            let restored = placements.first(where: {
                $0.origin == .restored && shards.contains($0.keyspace)
            })
        else { return false }
        let written = try await store.reading(.serializable, .system) {
            try $0.record(Bytes("keyspace/\(restored.name)".utf8))?.timestamp
        }
        // The backups list the keyspace once that record has committed, which is later than its timestamp.
        let listed = written.map { UTCTime(microseconds: $0.microseconds).adding(seconds: 60) }
        let (_, status) = try await status(.serializable, .system)
        return status.hasSettings && !status.paused
            && status.archivedThroughUs <= min(listed ?? time, time).microseconds
    }

    /// Waits for a while until the archive has the writes that have been acknowledged so far.
    ///
    /// - Returns: what the archive may lack; nil if it has everything, or backups are off.
    func awaitArchive() async -> String? {
        // Other members than the archiver know its progress only to within a second.
        let needed = store.now.adding(seconds: 1).microseconds
        let deadline = ContinuousClock.now + Self.archiveWaitMax
        do {
            while true {
                let (_, status) = try await status(.serializable, .system)
                guard status.hasSettings, status.archivedThroughUs < needed else { return nil }
                guard ContinuousClock.now < deadline, !status.paused else {
                    return status.archivedThroughUs == 0
                        ? "the archive had not begun, so its writes may be in no backup"
                        : "any writes to it after \(UTCTime(microseconds: status.archivedThroughUs)) may be in no backup"
                }
                wakeCoordinator()
                try await Task.sleep(for: .milliseconds(50))
            }
        } catch {
            return
                "the archive's progress could not be read, so its last writes may be in no backup: \(error)"
        }
    }
}
