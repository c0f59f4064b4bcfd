import NIOCore
import Primitives
import RecordStore
import Synchronization

/// The last reader of each group that was read on an event loop. It serves further reads until the group applies an
/// entry, which saves each of them a snapshot of the engine and new iterators.
///
/// Invariants:
/// 1. A reader is returned only while its store confirms that a new one would have the same state.
/// 2. No reader is kept for longer than `lifetime`, because it pins tables and delays purges.
final class KeptReaders: Sendable {
    /// Readers of further groups are not kept.
    static let countMax: Int = 32
    static let lifetime: TimeAmount = .milliseconds(500)

    private struct State: Sendable {
        /// In the order of `readers`.
        var groups: [GroupID] = []
        var readers: [RecordReader] = []
    }

    private let state = Mutex(State())

    /// Returns nil unless the store's kept reader is still current.
    func reader(of store: RecordStore) -> RecordReader? {
        let group: GroupID = store.group
        let kept: RecordReader? = state.withLock { state -> RecordReader? in
            guard let index = state.groups.firstIndex(of: group) else { return nil }
            return state.readers[index]
        }
        guard let kept, store.isCurrent(kept) else { return nil }
        return kept
    }

    /// - Parameter loop: drops all readers after `lifetime` if this is the first, or earlier if it shuts down.
    func keep(_ reader: RecordReader, on loop: any EventLoop) {
        let group: GroupID = reader.group
        // The replaced reader is released after the lock.
        var other: RecordReader = reader
        let isFirst: Bool = state.withLock { state -> Bool in
            if let index = state.groups.firstIndex(of: group) {
                swap(&state.readers[index], &other)
                return false
            }
            guard state.groups.count < Self.countMax else { return false }
            state.groups.append(group)
            state.readers.append(other)
            return state.groups.count == 1
        }
        withExtendedLifetime(other) {}
        guard isFirst else { return }
        let timer: Scheduled<Void> = loop.scheduleTask(in: Self.lifetime) {}
        timer.futureResult.whenComplete { [self] _ in dropAll() }
    }

    func dropAll() {
        let dropped: State = state.withLock { state -> State in
            let old: State = state
            state = State()
            return old
        }
        withExtendedLifetime(dropped) {}
    }
}
