import Synchronization

/// What servers hold for a client: sessions and leases. They are ended with it, those included that whoever used
/// them has let go by then, as services do that stop before their client.
final class Belongings: Sendable {
    enum Belonging: Sendable {
        case session(SpineSession)
        case lease(SpineLease)
        // Of which only the server knows.
        case abandonedSession(Int64)
        case abandonedLease(Int64)
    }

    private struct Entry: Sendable {
        weak var session: SpineSession?
        weak var lease: SpineLease?
        var isLease: Bool
        var id: Int64
        /// When the servers end it without being asked; nil while somebody keeps it.
        var until: ContinuousClock.Instant?

        var hasEnded: Bool { until.map { $0 <= .now } ?? false }

        /// An object may be on its way out, and not have said so yet.
        var belonging: Belonging {
            if let session { return .session(session) }
            if let lease { return .lease(lease) }
            return isLease ? .abandonedLease(id) : .abandonedSession(id)
        }
    }

    private struct State {
        var kept: [ObjectIdentifier: Entry] = [:]
        var abandoned: [Entry] = []
        /// How many there may be before those are looked for whose time is over.
        var abandonedMax = 64
    }
    private let state = Mutex(State())

    /// - Parameter id: the server's. A session that is opened anew has another.
    func add(_ session: SpineSession, id: Int64) {
        let entry = Entry(session: session, isLease: false, id: id)
        state.withLock { $0.kept[ObjectIdentifier(session)] = entry }
    }

    func add(_ lease: SpineLease) {
        let entry = Entry(lease: lease, isLease: true, id: lease.id)
        state.withLock { $0.kept[ObjectIdentifier(lease)] = entry }
    }

    /// The server has it no longer.
    func remove(_ object: ObjectIdentifier) { state.withLock { $0.kept[object] = nil } }

    /// The object is gone. One that was not added, or was removed, leaves nothing.
    func abandon(_ object: ObjectIdentifier, until: ContinuousClock.Instant) {
        state.withLock { state in
            guard var entry = state.kept.removeValue(forKey: object) else { return }
            entry.until = until
            if state.abandoned.count >= state.abandonedMax {
                state.abandoned.removeAll { $0.hasEnded }
                state.abandonedMax = 64 + 2 * state.abandoned.count
            }
            state.abandoned.append(entry)
        }
    }

    var all: [Belonging] {
        state.withLock { state in
            (state.kept.values + state.abandoned.filter { !$0.hasEnded }).map(\.belonging)
        }
    }
}
