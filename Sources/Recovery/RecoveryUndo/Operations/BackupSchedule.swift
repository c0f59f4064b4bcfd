import BackupRepository
import Foundation
import WireProtocol

/// The settings with which backups are enabled. One that is nil keeps its current value, or gets the default.
package struct BackupSchedule {
    private let location: RepositoryLocation
    private let recipients: [String]
    package var fullEverySeconds, archiveIntervalSeconds: Int64?
    package var keepSeconds, keepArchiveSeconds: Int64?
    /// 0 for no differential points.
    package var differentialEverySeconds: Int64?
    /// `compliance`, `governance` or `none`.
    package var objectLock: String?

    package init(to location: RepositoryLocation, recipients: [String]) {
        (self.location, self.recipients) = (location, recipients)
    }

    package func settings(replacing current: Spine_V1_BackupSettings?) -> Spine_V1_BackupSettings {
        var settings = Spine_V1_BackupSettings()
        settings.repository =
            location.isDirectory
            ? URL(fileURLWithPath: location.description).path : location.description
        settings.recipients = recipients
        settings.fullEverySeconds = fullEverySeconds ?? current?.fullEverySeconds ?? 86_400
        settings.archiveIntervalSeconds =
            archiveIntervalSeconds ?? current?.archiveIntervalSeconds ?? 5
        settings.keepSeconds = keepSeconds ?? current?.keepSeconds ?? 35 * 86_400
        settings.differentialEverySeconds =
            differentialEverySeconds ?? current?.differentialEverySeconds ?? 6 * 3_600
        settings.keepArchiveSeconds = keepArchiveSeconds ?? current?.keepArchiveSeconds ?? 0
        // Another repository gets its own default, so that a move to S3 is not left unlocked.
        let kept: String? = current?.repository == settings.repository ? current?.objectLock : nil
        settings.objectLock = objectLock ?? kept ?? (location.isDirectory ? "none" : "compliance")
        return settings
    }
}
