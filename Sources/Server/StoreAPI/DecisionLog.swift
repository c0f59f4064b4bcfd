import RecordModel
import Synchronization

/// Passes what the cluster does by itself to the audit log, which starts after the node's controllers.
package final class DecisionLog: Sendable {
    package typealias Recorder =
        @Sendable (_ operation: String, KeyspaceID, _ detail: String) -> Void

    private struct State {
        var recorder: Recorder?
        var waiting: [(String, KeyspaceID, String)] = []
    }

    /// Further ones before `deliver` are only in the process's log.
    private static let waitingMax = 10_000
    private let state = Mutex(State())

    package init() {}

    package func record(_ operation: String, in keyspace: KeyspaceID = .system, _ detail: String) {
        let recorder: Recorder? = state.withLock { state in
            if state.recorder == nil, state.waiting.count < Self.waitingMax {
                state.waiting.append((operation, keyspace, detail))
            }
            return state.recorder
        }
        recorder?(operation, keyspace, detail)
    }

    package func deliver(to recorder: @escaping Recorder) {
        let waiting = state.withLock { state in
            defer { state = State(recorder: recorder) }
            return state.waiting
        }
        for (operation, keyspace, detail) in waiting { recorder(operation, keyspace, detail) }
    }
}
