import Primitives
import SpineClient
import WireProtocol

extension SpineClient {
    /// Waits until the repository has a recovery point and every write that has been acknowledged so far.
    ///
    /// - Parameter obstacle: is called before each pause, and ends the wait by returning a reason.
    /// - Returns: the reason if the repository will not get them.
    package func awaitArchive(unless obstacle: (Spine_V1_BackupStatus) -> String?) async throws
        -> String?
    {
        var status = try await changeBackups(MethodPath.Backup.status)
        // Members other than the archiver know its progress only to within a second.
        let end: UTCTime = UTCTime(microseconds: status.nowUs).adding(seconds: 1)
        while status.hasSettings, !status.paused {
            if status.lastPointUs > 0, status.archivedThroughUs >= end.microseconds { return nil }
            if let reason = obstacle(status) { return reason }
            try await Task.sleep(for: .milliseconds(250))
            status = try await changeBackups(MethodPath.Backup.status)
        }
        return status.paused ? "backups are paused" : "backups are disabled"
    }
}
