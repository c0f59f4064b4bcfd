import Synchronization

/// Who is refused while more is asked for than this node can answer in time (docs/operations/overload.md): clients that read or
/// write records. What keeps leases, sessions, locks, members and alarms going is taken regardless. It is little, and
/// others wait for it.
extension Node {
    package var takesReads: Bool { waitingReads.withLock { $0.hasRoom } }
    package var takesWrites: Bool { completions.backlog.hasRoom }

}
