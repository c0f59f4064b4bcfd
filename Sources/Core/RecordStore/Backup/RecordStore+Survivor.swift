import Primitives
import RecordModel

extension RecordStore {
    /// Finishes each prepared transaction whose decision one of the stores has. It applies entries that no log has, so it
    /// is only for a scratch copy of a stopped node.
    package static func finishDecidedTransactions(among stores: [RecordStore]) throws {
        for store in stores {
            for prepared in store.transactionStatus.prepared {
                let decider = stores.first {
                    $0.keyspace == store.keyspace.whole.shard(prepared.decider)
                }
                guard let decision = try decider?.makeReader().uncheckedShard.decision(prepared.id)
                else { continue }
                let command = Command(
                    id: ProposalID(node: NodeID(1), incarnation: 0, sequence: 0),
                    body: .transaction(.finish(prepared.id, decision.commit)))
                let entry = LogEntry(
                    term: store.appliedTerm, index: store.appliedIndex.next,
                    timestamp: store.newestTimestamp, semantics: ClusterLevel.oldest.semantics,
                    payload: .command(command.encode()))
                _ = try store.apply([entry]).first?.outcome?.result.get()
            }
        }
    }
}
