import Primitives
import StoreAPI
import Synchronization

/// Who waits for which proposal. Whoever takes a completion out calls it: so each is called once,
/// although the applying thread and a deadline may race for it.
final class CompletionTable: Sendable {
    private struct State {
        var completions: [UInt64: (ProposalCompletion, Int)] = [:]
        var bytes = 0
        var backlog = Backlog()
    }
    private let state = Mutex(State())

    /// For a completion that is called with a result: when the apply thread began the batch of its command, in
    /// nanoseconds of CLOCK_MONOTONIC.
    let applyStarts = Mutex<[GroupID: UInt64]>([:])

    /// False at a limit of `NodeLimits`, unless it is to be inserted `regardless`.
    func insert(
        _ completion: @escaping ProposalCompletion, sequence: UInt64, bytes: Int,
        regardless: Bool = false
    ) -> Bool {
        state.withLock { state in
            let fits = state.bytes + bytes <= NodeLimits.pendingProposalBytes || state.bytes == 0
            guard regardless || fits && state.completions.count < NodeLimits.pendingProposals
            else { return false }
            state.completions[sequence] = (completion, bytes)
            state.bytes += bytes
            state.backlog.add()
            return true
        }
    }

    /// - Parameter now: when the proposal was applied, in nanoseconds of CLOCK_MONOTONIC; nil: it failed.
    func take(_ sequence: UInt64, appliedAt now: UInt64? = nil) -> ProposalCompletion? {
        state.withLock { state in
            guard let (completion, bytes) = state.completions.removeValue(forKey: sequence) else {
                return nil
            }
            state.bytes -= bytes
            state.backlog.remove(answeredAt: now)
            return completion
        }
    }

    func takeAll() -> [ProposalCompletion] {
        state.withLock { state in
            defer { state = State() }
            return state.completions.values.map(\.0)
        }
    }

    var backlog: Backlog { state.withLock { $0.backlog } }
    var bytes: Int { state.withLock { $0.bytes } }
}
