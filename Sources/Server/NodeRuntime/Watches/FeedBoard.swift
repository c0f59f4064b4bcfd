import Primitives
import StoreAPI
import Synchronization
import RecordModel
import RecordStore
import Threading

/// The open calls of `Feed`, for the threads that bring them news. It holds no changes: a feed reads
/// them back from disk, so that any number of slow clients costs no more than their streams.
final class FeedBoard: Sendable {
    private struct State {
        var streams: [GroupID: [ObjectIdentifier: any ChangeObserver]] = [:]
        var hasStopped = false
    }
    private let state = Mutex(State())

    /// False: the node stops, and takes no more.
    func add(_ stream: any ChangeObserver, of group: GroupID) -> Bool {
        state.withLock { state in
            if state.hasStopped { return false }
            state.streams[group, default: [:]][ObjectIdentifier(stream)] = stream
            return true
        }
    }

    func remove(_ stream: any ChangeObserver, of group: GroupID) {
        state.withLock { $0.streams[group]?[ObjectIdentifier(stream)] = nil }
    }

    /// The group has applied more, and it can be read. Called for every batch, by the thread that
    /// applied it, which must not wait.
    func applied(_ group: GroupID) { for stream in streams(of: group) { stream.applied() } }

    /// The group's state is not to be shown any more.
    func end(of group: GroupID, with error: NodeError) {
        for stream in streams(of: group) { stream.ended(error) }
    }

    private func streams(of group: GroupID) -> [any ChangeObserver] {
        state.withLock { Array(($0.streams[group] ?? [:]).values) }
    }

    func end() {
        let streams = state.withLock { state in
            state.hasStopped = true
            return state.streams.values.flatMap(\.values)
        }
        for stream in streams { stream.ended(.stopping) }
    }
}
