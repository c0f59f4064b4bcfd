import NIOCore
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Synchronization
import Telemetry
import WireProtocol

extension NodeStore {
    /// Adds the spans `consensus`, from the proposal until this member has the committed entry and starts to apply
    /// it, and `apply`.
    func tracing(proposal completion: @escaping ProposalCompletion, _ context: RequestContext)
        -> ProposalCompletion
    {
        guard let trace = context.trace, trace.isRecorded else { return completion }
        let (start, attributes) = (NIODeadline.now(), attributes(of: context))
        return { [completions = node.proposer.completions, group = context.located.group] result in
            switch result {
            case .success:
                let applying = NIODeadline.uptimeNanoseconds(
                    completions.applyStarts.withLock { $0[group] ?? 0 })
                trace.step("consensus", from: start, to: applying, attributes)
                trace.step("apply", from: applying, to: .now(), attributes)
            case .failure(let error):
                trace.step(
                    "consensus", from: start, to: .now(), attributes, failure: error.spanText)
            }
            completion(result)
        }
    }

    /// Adds the span `read wait`: until the replica is current enough, and a read thread is free.
    func tracing<Value>(
        read run: @escaping @Sendable (Result<Value, NodeError>) -> Void, _ context: RequestContext
    ) -> @Sendable (Result<Value, NodeError>) -> Void {
        guard let trace = context.trace, trace.isRecorded else { return run }
        let (start, attributes) = (NIODeadline.now(), attributes(of: context))
        return { result in
            let failure: String? =
                if case .failure(let error) = result { error.spanText } else { nil }
            trace.step("read wait", from: start, to: .now(), attributes, failure: failure)
            run(result)
        }
    }

    private func attributes(of context: RequestContext) -> [String: TraceSpan.Value] {
        var attributes: [String: TraceSpan.Value] = ["spine.keyspace": .text("\(context.located)")]
        if let leader = status(of: context.located)?.leaderNode {
            attributes["spine.leader"] = .text("\(leader)")
        }
        return attributes
    }
}

extension NodeError {
    /// Without the details that can quote a key.
    fileprivate var spanText: String {
        switch self {
        case .storage: "storage failed"
        case .refused, .denied: "refused"
        default: EtcdError(self).message
        }
    }
}
