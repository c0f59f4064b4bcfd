import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Threading

extension Proposer {
    /// Proposes a command that ends a lease, so that no entry deletes too many keys. The leader proposes the further steps
    /// of a large lease, and `completion` is called after the last.
    func submit(
        end command: LeaseCommand, of lease: LeaseID, to keyspace: KeyspaceID, by actor: String?,
        completion: @escaping ProposalCompletion
    ) {
        submit(.lease(.inSteps(command)), to: keyspace, by: actor) { [self] result in
            // The lease clock learns of an expiry's steps from apply.
            if case .expire = command { return completion(result) }
            guard case .success(let first) = result, case .success(.lease(.ending)) = first.result
            else { return completion(result) }
            Task { completion(await lastStep(of: lease, in: keyspace, after: first)) }
        }
    }

    /// Waits for as long as the steps go on, with no more than a request's timeout between two.
    private func lastStep(of id: LeaseID, in keyspace: KeyspaceID, after first: CommandOutcome)
        async -> Result<CommandOutcome, NodeError>
    {
        var (generation, deadline): (LogIndex?, UInt64) = (nil, context.requestDeadline)
        while await Ticker.sleep(about: .milliseconds(50)), enduringNanoseconds() < deadline {
            let found: Result<(Lease?, Revision), NodeError> = await reads.read(
                keyspace, linearizable: false
            ) { reader throws(RecordReadFailure) in (try reader.lease(id), reader.revision) }
            if case .failure(.overloaded) = found { continue }
            guard case .success(let (lease, revision)) = found else { break }
            // A lease with time left has been granted since.
            guard let lease, lease.isEnding else {
                return .success(
                    CommandOutcome(
                        revision: revision, timestamp: first.timestamp,
                        result: .success(.lease(.ended))))
            }
            if lease.generation != generation {
                (generation, deadline) = (lease.generation, context.requestDeadline)
            }
        }
        return .failure(.outcomeUnknown)
    }
}
