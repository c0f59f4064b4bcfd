import EarlierTerms
import MultiRaft
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Synchronization

/// Admits commands, proposes them to consensus, and tracks them until they are applied.
final class Proposer: NodeComponent {
    let context: NodeContext
    let completions = CompletionTable()
    let reads: ReadCoordinator
    private let levels: LevelTracker
    /// Starts at random. A restored volume repeats incarnation numbers, and its log still holds the proposals of
    /// the first start with that number: a result for one of those must not match a new proposal.
    private let sequence: Atomic<UInt64>

    init(
        _ context: NodeContext, reads: ReadCoordinator, levels: LevelTracker, firstSequence: UInt64
    ) {
        self.context = context
        self.reads = reads
        self.levels = levels
        sequence = Atomic(firstSequence)
    }

    /// False while clients' writes of records are refused as overload (docs/operations/overload.md). Commands for
    /// leases, sessions, locks, members and alarms are still taken: they are small, and other work waits for them.
    var takesWrites: Bool { completions.backlog.hasRoom }

    /// Fails the commands in flight. Call it once apply has stopped.
    func abandonAll() {
        for completion in completions.takeAll() { completion(.failure(.outcomeUnknown)) }
    }

    /// Proposes a command; `completion` is called once, from any thread, and must not block.
    ///
    /// - Parameter actor: the author of the command's versions.
    func submit(
        _ body: Command.Body, to keyspace: KeyspaceID, by actor: String? = nil,
        completion: @escaping @Sendable (Result<CommandOutcome, NodeError>) -> Void
    ) {
        if case .lease(let command) = body, let lease = command.endsLease, levels.durable >= .six {
            return submit(end: command, of: lease, to: keyspace, by: actor, completion: completion)
        }
        let store = stores[keyspace.group]
        // It would be carried out, and its client could not be told how.
        guard store?.takes(body) != false else {
            return completion(.failure(.untrusted))
        }
        if lacksSpace(for: body, in: keyspace) {
            return refuseForSpace(body, in: keyspace, by: actor, completion: completion)
        }
        guard store?.alarms.refusal(of: body) != nil else {
            return propose(body, to: keyspace, by: actor, completion: completion)
        }
        refusalByAlarms(of: body, in: keyspace) { [self] refusal in
            if let refusal { return completion(.failure(.refused(refusal))) }
            propose(body, to: keyspace, by: actor, completion: completion)
        }
    }

    func submit(
        _ body: Command.Body, to keyspace: KeyspaceID
    ) async -> Result<CommandOutcome, NodeError> {
        await withCheckedContinuation { continuation in
            submit(body, to: keyspace) { continuation.resume(returning: $0) }
        }
    }

    /// Proposes commands that came together: they reach consensus together, and become one append
    /// to the log, or one message to the leader. Each `completion` is called once, from any thread, and must
    /// not block.
    func submit(
        together commands: [(body: Command.Body, completion: ProposalCompletion)],
        to keyspace: KeyspaceID, by actor: String? = nil
    ) {
        guard takesWrites else {
            for command in commands { command.completion(.failure(.overloaded)) }
            return
        }
        let store = stores[keyspace.group]
        var proposals: [NodeProposal] = []
        proposals.reserveCapacity(commands.count)
        for (body, completion) in commands {
            if store?.takes(body) == false || store?.alarms.refusal(of: body) != nil
                || lacksSpace(for: body, in: keyspace)
            {
                submit(body, to: keyspace, by: actor, completion: completion)
            } else if let proposal = prepare(body, for: keyspace, by: actor, completion) {
                proposals.append(proposal)
            }
        }
        if mailboxes.turns.post(together: proposals.map(NodeEvent.propose)) { return }
        for proposal in proposals {
            completions.take(proposal.sequence)?(.failure(.overloaded))
        }
    }

    private func propose(
        _ body: Command.Body, to keyspace: KeyspaceID, by actor: String?,
        completion: @escaping @Sendable (Result<CommandOutcome, NodeError>) -> Void
    ) {
        guard let proposal = prepare(body, for: keyspace, by: actor, completion) else { return }
        if mailboxes.turns.post(.propose(proposal)) { return }
        if body.passesLimits, mailboxes.consensus.postRegardless(.propose(proposal)) { return }
        completions.take(proposal.sequence)?(.failure(.overloaded))
    }

    /// Notes who waits for the command. Nil: `completion` has been told why it cannot be proposed.
    private func prepare(
        _ body: Command.Body, for keyspace: KeyspaceID, by actor: String?,
        _ completion: @escaping ProposalCompletion
    ) -> NodeProposal? {
        func refuse(_ error: NodeError) -> NodeProposal? {
            completion(.failure(error))
            return nil
        }
        guard !context.isStopping else { return refuse(.stopping) }
        // This replica would not apply the command. A retry is forwarded to another.
        guard !context.conditions.isPaused(keyspace.group) else { return refuse(.noLeader) }
        let refusal = body.resourceWriteRefusal(
            in: keyspace, retiredTerms: .fhir, isResourceKey: context.configuration.isResourceKey)
        if let refusal { return refuse(.refused(refusal)) }
        // Replicas could not decode the command, and its client would get no response.
        if let actor, actor.utf8.count > RecordLimits.actorBytesMax {
            return refuse(
                .refused(
                    .malformed(
                        "the user's name is longer than \(RecordLimits.actorBytesMax) bytes; nothing was written"
                    )))
        }
        let sequence = sequence.wrappingAdd(1, ordering: .relaxed).oldValue
        let command = Command(
            id: ProposalID(node: id, incarnation: context.incarnation, sequence: sequence),
            body: body, actor: actor
        ).encode()
        guard command.count <= RequestLimits.commandBytes else {
            return refuse(.tooLarge(bytes: command.count, limit: RequestLimits.commandBytes))
        }
        guard
            completions.insert(
                completion, sequence: sequence, bytes: command.count, regardless: body.passesLimits)
        else {
            return refuse(.overloaded)
        }
        board.requested(keyspace.group)
        return NodeProposal(
            sequence: sequence, group: keyspace.group, command: command,
            deadline: MonotonicTime(nanoseconds: context.requestDeadline))
    }

    /// An audit group must write to trim itself. `AuditReplicas` refuses its new blocks instead.
    private func lacksSpace(for body: Command.Body, in keyspace: KeyspaceID) -> Bool {
        context.conditions.lacksSpace(keyspace.group) && body.takesSpace
            && keyspace.auditGroup == nil
    }

    /// A session's write may be a retry, which must not be refused if an earlier attempt takes effect.
    private func refuseForSpace(
        _ body: Command.Body, in keyspace: KeyspaceID, by actor: String?,
        completion: @escaping ProposalCompletion
    ) {
        guard case .write(_, let token?) = body else {
            return completion(.failure(.refused(.noSpace)))
        }
        let lastIndex = board.status(of: keyspace.group)?.lastIndex ?? .zero
        reads.read(keyspace, linearizable: true) { [self] result in
            switch result {
            case .failure: completion(.failure(.noLeader))
            case .success(let reader) where (try? reader.isNew(token)) != true:
                propose(body, to: keyspace, by: actor, completion: completion)
            case .success(let reader):
                // The earlier attempt may be among the entries that are not committed yet.
                completion(
                    .failure(reader.appliedIndex < lastIndex ? .overloaded : .refused(.noSpace)))
            }
        }
    }

    /// Whether a command is refused before it is put into the log, which a full disk has no room for. The
    /// group's own word at the time of the request counts: an alarm may have ended that this replica still
    /// has.
    private func refusalByAlarms(
        of body: Command.Body, in keyspace: KeyspaceID,
        _ completion: @escaping @Sendable (CommandRefusal?) -> Void
    ) {
        reads.read(keyspace, linearizable: true) { result in
            guard case .success(let reader) = result, let refusal = reader.alarms.refusal(of: body)
            else { return completion(nil) }
            // What was applied before is answered as it was.
            if case .write(_, let token?) = body, (try? reader.isNew(token)) != true {
                return completion(nil)
            }
            completion(refusal)
        }
    }
}

extension Command.Body {
    /// A small command that ends a transaction or closes a moment. Requests that were admitted wait for it.
    fileprivate var passesLimits: Bool {
        if case .transaction(let command) = self { command.part == nil } else { false }
    }
}

extension RecordStore {
    /// Alarms are taken while members differ: they are what stops the other keyspaces' writes.
    func takes(_ body: Command.Body) -> Bool {
        switch trust {
        case .trusted: true
        case .disputed: if case .alarms = body { true } else { false }
        case .distrusted: false
        }
    }
}
