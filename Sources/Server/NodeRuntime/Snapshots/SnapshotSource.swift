import Consensus
import Logging
import MultiRaft
import PeerProtocol
import Primitives
import RecordStore
import Threading
import WireProtocol

/// The thread that gives this node's state to other replicas. A group snapshot is a view of the engine:
/// made at once, read part by part as it is asked for, and let go when nobody has asked for a while
/// (docs/formats/group-snapshot.md). It costs memory for one part, and the disk space that the view
/// pins.
final class SnapshotSource: Sendable {
    /// Group snapshots that are kept. Beyond it the one that has waited longest goes, and whoever was
    /// fetching it begins anew.
    static let keptMax = 8 + PlacementPlanner.smallJoiningMax
    /// How long one is kept without being asked for: above an election timeout, as consensus wants it
    /// (`Effects.snapshotRequests`), and above what a receiver may be busy with another group.
    static let patience: UInt64 = 60_000_000_000

    enum Event: Sendable {
        case make(GroupID, SnapshotID)
        case wanted(SnapshotPartWanted, from: NodeID)
        /// The group's replica is being erased. A view of it would keep its rows on the disk.
        case forget(GroupID)

        var group: GroupID {
            switch self {
            case .make(let group, _), .forget(let group): group
            case .wanted(let wanted, _): wanted.group
            }
        }
    }

    private struct Name: Hashable {
        var group: GroupID
        var id: SnapshotID
    }

    private struct Kept {
        var snapshot: GroupSnapshot
        /// Nanoseconds of CLOCK_MONOTONIC.
        var askedAt: UInt64
        /// What `logWritten` says when half of the log that a leader keeps behind the snapshot is used up.
        var urgentAt: Int
    }

    private let stores: KeyspaceRegistry
    private let mailbox: Mailbox<Event>
    private let consensus: Mailbox<NodeEvent>
    private let metrics: NodeMetrics
    private let send: @Sendable (SnapshotMessage, NodeID) -> Void
    private let stateGuard: StateGuard
    private let logBytesKept: Int
    private let logWritten: @Sendable () -> Int
    private let pace: SnapshotPace

    /// - Parameter logWritten: `ReplicatedLog.writtenBytes`. All members' logs grow alike.
    init(
        stores: KeyspaceRegistry, mailbox: Mailbox<Event>, consensus: Mailbox<NodeEvent>,
        metrics: NodeMetrics, send: @escaping @Sendable (SnapshotMessage, NodeID) -> Void,
        stateGuard: StateGuard, logBytesKept: Int, logWritten: @escaping @Sendable () -> Int,
        pace: SnapshotPace = SnapshotPace()
    ) {
        self.pace = pace
        self.stores = stores
        self.mailbox = mailbox
        self.consensus = consensus
        self.metrics = metrics
        self.send = send
        self.stateGuard = stateGuard
        self.logBytesKept = logBytesKept
        self.logWritten = logWritten
    }

    /// The thread's body.
    func run() {
        var kept: [Name: Kept] = [:]
        var events: [Event] = []
        var pace: SnapshotPace = pace
        while mailbox.take(
            into: &events, until: kept.values.map { $0.askedAt + Self.patience }.min())
        {
            for event in events {
                let generation = stores[event.group]?.generation
                do throws(RecordStoreError) {
                    try handle(event, &kept, &pace)
                } catch {
                    let what = "failed to read the state for another member's group snapshot"
                    guard stateGuard.failed(error, in: event.group, of: generation, what) else {
                        return
                    }
                    // Whoever asked asks another.
                    if case .make(let group, let id) = event {
                        consensus.postRegardless(.snapshotMade(group, id, at: nil))
                    }
                    kept = kept.filter { $0.key.group != event.group }
                }
            }
            let now = monotonicNanoseconds()
            kept = kept.filter { $0.value.askedAt + Self.patience > now }
            metrics.snapshotsKept.set(kept.count)
        }
    }

    private func handle(
        _ event: Event, _ kept: inout [Name: Kept], _ pace: inout SnapshotPace
    ) throws(RecordStoreError) {
        switch event {
        case .make(let group, let id):
            guard let store = stores[group], stateGuard.canBeGiven(group) else {
                consensus.postRegardless(.snapshotMade(group, id, at: nil))
                return
            }
            let snapshot = try store.makeGroupSnapshot()
            if kept.count >= Self.keptMax,
                let oldest = kept.min(by: { $0.value.askedAt < $1.value.askedAt })
            {
                kept[oldest.key] = nil
            }
            kept[Name(group: group, id: id)] = Kept(
                snapshot: snapshot, askedAt: monotonicNanoseconds(),
                urgentAt: logWritten() + logBytesKept * LogTrimmer.followersFactor / 2)
            consensus.postRegardless(.snapshotMade(group, id, at: snapshot.appliedIndex))
        case .forget(let group): kept = kept.filter { $0.key.group != group }
        case .wanted(let wanted, let node):
            let step = PatientStep()
            let name = Name(group: wanted.group, id: wanted.snapshot)
            var found = SnapshotPartFound(id: wanted.id, part: [])
            // What has been given up since must not spread; the receiver asks another.
            if !isSound(kept[name]?.snapshot, wanted.group) { kept[name] = nil }
            if let known = kept[name] {
                kept[name]?.askedAt = monotonicNanoseconds()
                let part = try known.snapshot.part(from: wanted.place)
                found.part = part.encoded(of: wanted.group)
                found.isUrgent = wanted.isUrgent || logWritten() >= known.urgentAt
                metrics.snapshotSentBytes.add(found.part.count)
                if part.isLast { metrics.snapshotsSent.add(1) }
            }
            send(.part(found), node)
            if !found.isUrgent { metrics.snapshotRestNanoseconds.add(pace.rest(after: step)) }
        }
    }

    private func isSound(_ snapshot: GroupSnapshot?, _ group: GroupID) -> Bool {
        guard let snapshot, let store = stores[group] else { return false }
        return stateGuard.canBeGiven(group) && store.generation == snapshot.generation
    }
}
