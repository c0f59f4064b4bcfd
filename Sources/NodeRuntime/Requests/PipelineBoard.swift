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

extension Node {
    /// Proposes commands that came together: they reach consensus together, and become one append
    /// to the log, or one message to the leader. Each `completion` is called once, from any thread, and must
    /// not block.
    func submit(
        together commands: [(body: Command.Body, completion: ProposalCompletion)],
        to keyspace: KeyspaceID
    ) {
        guard takesWrites else {
            for command in commands { command.completion(.failure(.overloaded)) }
            return
        }
        let store = stores[keyspace.group]
        var proposals: [NodeProposal] = []
        proposals.reserveCapacity(commands.count)
        for (body, completion) in commands {
            if store?.takes(body) == false || store?.alarms.refusal(of: body) != nil {
                submit(body, to: keyspace, completion: completion)
            } else if let proposal = prepare(body, for: keyspace, completion) {
                proposals.append(proposal)
            }
        }
        if turns.post(together: proposals.map(NodeEvent.propose)) { return }
        for proposal in proposals {
            completions.take(proposal.sequence)?(.failure(.overloaded))
        }
    }
}
