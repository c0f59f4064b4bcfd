import MultiRaft
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Synchronization

/// The open calls of `Pipeline`: a node that stops must end them, since what keeps a stream open keeps its
/// connection.
final class PipelineBoard: Sendable {
    private struct State {
        var streams: [ObjectIdentifier: any RequestStream] = [:]
        var hasStopped = false
    }
    private let state = Mutex(State())

    /// False: the node stops, and takes no more.
    func add(_ stream: any RequestStream) -> Bool {
        state.withLock { state in
            if state.hasStopped { return false }
            state.streams[ObjectIdentifier(stream)] = stream
            return true
        }
    }

    func remove(_ stream: any RequestStream) {
        state.withLock { $0.streams[ObjectIdentifier(stream)] = nil }
    }

    func end() {
        let streams = state.withLock { state in
            state.hasStopped = true
            return Array(state.streams.values)
        }
        for stream in streams { stream.stop() }
    }
}
