import RecordModel

extension RestoreProgress {
    /// The ID of a restore that never gets rows. It keeps a group closed that a restore has left out.
    package static let notRestoredID = "not restored"

    /// The group serves nothing, because it waits for a restore or is in the middle of one.
    package var isClosed: Bool { phase == .loading || phase == .verified }
}
