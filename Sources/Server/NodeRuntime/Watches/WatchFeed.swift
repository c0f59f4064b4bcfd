import Primitives
import RecordModel
import RecordStore
import Synchronization

/// Where the apply thread leaves what was applied, for the thread that tells watchers. Never makes
/// it wait: at `bytesMax` the events of a group that have not been fetched yet are let go, and are
/// read from disk instead.
final class WatchFeed: Sendable {
    /// Bytes of events of all groups (`WatchEvent.bytes`) that wait to be fetched.
    static let bytesMax = 32 << 20

    fileprivate struct Waiting {
        var changes: ShardChanges?
        var bytes = 0
    }
    private struct State {
        /// Watched groups. Never iterated but in order.
        var groups: [GroupID: Waiting] = [:]
        var isSignalled = false
        /// The sum of the groups' bytes.
        var bytes: Int = 0
    }
    private let state = Mutex(State())
    /// They read everything from disk, and need only be woken.
    let feeds = FeedBoard()
    private let signal: @Sendable () -> Void

    /// - Parameter signal: called from the apply thread when something waits after nothing did.
    init(signal: @escaping @Sendable () -> Void) { self.signal = signal }

    func isWatched(_ group: GroupID) -> Bool { state.withLock { $0.groups[group] != nil } }

    /// From now on what the group applies is kept. Whoever asks where the group stands after this
    /// call misses nothing.
    func watch(_ group: GroupID) {
        state.withLock { state in
            if state.groups[group] == nil { state.groups[group] = Waiting() }
        }
    }

    func unwatch(_ group: GroupID) {
        state.withLock { $0.bytes -= $0.groups.removeValue(forKey: group)?.bytes ?? 0 }
    }

    /// Called for every batch once it can be read, also for one that was applied unwatched.
    func post(_ changes: ShardChanges, of group: GroupID) {
        feeds.applied(group)
        let bytes = changes.events.reduce(0) { $0 + $1.bytes }
        let mustSignal = state.withLock { state in
            guard let own = state.groups[group]?.bytes else { return false }
            let others: Int = state.bytes - own
            state.groups[group]!.add(changes, bytes: bytes, within: Self.bytesMax - others)
            state.bytes = others + state.groups[group]!.bytes
            defer { state.isSignalled = true }
            return !state.isSignalled
        }
        if mustSignal { signal() }
    }

    var bytes: Int { state.withLock { $0.bytes } }

    /// Everything that waits, by group.
    func take() -> [(group: GroupID, changes: ShardChanges)] {
        state.withLock { state in
            (state.isSignalled, state.bytes) = (false, 0)
            var taken: [(group: GroupID, changes: ShardChanges)] = []
            for group in state.groups.keys.sorted() {
                guard let changes = state.groups[group]?.changes else { continue }
                taken.append((group, changes))
                state.groups[group] = Waiting()
            }
            return taken
        }
    }
}

extension WatchFeed.Waiting {
    fileprivate mutating func add(_ next: ShardChanges, bytes more: Int, within room: Int) {
        // A group that becomes a standby goes back to the first revision.
        if let waiting = changes?.through, next.after < waiting { changes = nil }
        let isFirst: Bool = changes == nil
        var all: ShardChanges = changes.take() ?? next
        if !isFirst { all.append(next) }
        bytes = next.after == all.after ? more : bytes + more
        if bytes > room {
            all.dropEvents()
            bytes = 0
        }
        changes = all
    }
}
