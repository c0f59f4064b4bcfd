import Primitives

// What a leader can say of its members to whoever decides about membership (thesis §4.2.1: a new
// server "is ready to be added to the cluster" once it has caught up).
extension RaftGroup {
    /// Committed entries that a member in step may lack: under load it is always a little behind.
    package static let entriesBehindMax: UInt64 = 1_000

    /// Whether a member could vote with the others at once: it is heard, takes entries as they come,
    /// lacks few, and has all that was committed an election timeout ago. False where this replica does not lead.
    package func isInStep(_ member: ReplicaID) -> Bool {
        if member == replica { return leadership != nil }
        guard let leadership, let i = leadership.position(of: member) else { return false }
        let progress = leadership.progress[i]
        return progress.flow == .replicate && progress.leaving == nil && isHeard(progress)
            && progress.matchIndex >= leadership.commitIndexAtCheck
            && progress.matchIndex + Self.entriesBehindMax >= log.commitIndex
    }

    /// Whether a member has this leader's log on disk up to the index.
    package func hasStored(_ index: LogIndex, _ member: ReplicaID) -> Bool {
        leadership != nil && durableIndex(of: member) >= index
    }

    /// Asks a leader for an empty entry, which shows whose disk works. It appends none while it would refuse a proposal.
    package mutating func barrierRequested() -> Effects {
        wake()
        if let tailBytes = leadership?.tailBytes, transfer == nil,
            tailBytes == 0 || tailBytes + LogEntry.frameBytes <= settings.maxUncommittedBytes
        {
            leadership!.noteRequest()
            append(.empty, semantics: .first, wallClock: 0)
            sendAppendsToAll()
        }
        return finishEvent()
    }

    /// Since the leader last began to count who answers. While the group sleeps no time passes for it, so
    /// that nobody grows old: there, who sleeps with it, though that one's node may be lost meanwhile.
    private func isHeard(_ progress: Progress) -> Bool {
        isAsleep ? progress.isAsleep : progress.isActive
    }
}
