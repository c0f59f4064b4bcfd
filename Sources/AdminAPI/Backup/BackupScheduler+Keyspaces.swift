import AccessControl
import Primitives
import RecordModel
import StoreAPI
import WireProtocol

/// What the archive needs when a keyspace is created or deleted.
extension BackupScheduler {
    /// Above the default archive interval, and below a client's default timeout.
    private static let archiveWaitMax: Duration = .seconds(8)

    /// Keeps a new keyspace's history until its first segment, if backups are enabled.
    func holdHistory(of keyspace: KeyspaceID) async {
        guard (try? await BackupRecords.read(.serializable, store, .system))?.settings != nil,
            let created = try? await archive.created().first(where: { $0.id == keyspace })
        else { return }
        // Its replicas may still be opening.
        for _ in 0..<40 {
            if (try? await archive.hold(created, at: .initial, seconds: ArchiveHold.seconds)) != nil
            {
                return
            }
            try? await Task.sleep(for: .milliseconds(50))
        }
    }

    /// Waits for a while until the archive has the writes that have been acknowledged so far.
    func awaitArchive() async {
        // Other members than the archiver know its progress only to within a second.
        let needed = store.now.adding(seconds: 1).microseconds
        let deadline = ContinuousClock.now + Self.archiveWaitMax
        while ContinuousClock.now < deadline,
            let (_, status) = try? await status(.serializable, .system),
            status.hasSettings, !status.paused, status.archivedThroughUs < needed
        {
            try? await Task.sleep(for: .milliseconds(50))
        }
    }
}
