import MultiRaft
import Primitives
import RecordModel
import RecordStore
import Threading

/// The thread that compares this node's replicas with the other members' (docs/operations/integrity.md): effect
/// digests whenever something has been applied, and pieces of the logical state as the scrubber reads
/// them (`PieceComparison`). It judges this node alone, by what a majority says; the others do the same for
/// themselves.
///
/// It speaks to its peers beside consensus: a group that sleeps goes on sleeping, and one in which
/// nothing has happened since all have agreed costs a look at its index.
///
/// Confined to its thread: made there, never passed on.
final class DigestExchange {
    enum Event: Sendable {
        /// An encoded `IntegrityMessage`.
        case heard(Bytes, from: NodeID)
        /// What the scrubber has read here is to be compared.
        case compare(GroupID, KeyPiece, LogicalDigest)
        case poll(DigestPoll)
        /// A new replica of the group has come to this node.
        case forget(GroupID)
    }

    struct Environment: Sendable {
        var own: NodeID
        var stores: KeyspaceRegistry
        var mailbox: Mailbox<Event>
        var roster: PeerRoster
        var stateGuard: StateGuard
        var metrics: NodeMetrics
        /// Whether there is a connection to a member.
        var reaches: @Sendable (NodeID) -> Bool
        var send: @Sendable (Bytes, NodeID) -> Void
    }

    private static let interval: UInt64 = 1_000_000_000
    /// Groups whose digests are told in one interval; the others follow in the next ones.
    private static let groupsPerInterval = 1_000
    /// Intervals for which members differ without a majority before that counts: what they tell may have
    /// crossed.
    private static let disputeIntervals = 2
    /// The same while there is a connection to a member that could decide, and has not come so far.
    private static let decisionIntervals = 30
    /// Pieces compared at once; `NodeMetrics.piecesCompared` holds the scrubber back before.
    static let comparisonsMax = 64

    let environment: Environment
    /// Among the groups, the one to begin the next interval with.
    private var position = 0
    /// Members to which there is a connection.
    private(set) var reached: [NodeID] = []
    private var digests: [GroupID: ReplicaDigests] = [:]
    private var policy: RebuildPolicy
    /// Where all members that are reached have agreed.
    private var settled: [GroupID: DigestMark] = [:]
    /// Groups of which something has been heard since they were judged, and for how many intervals members
    /// have differed without a majority.
    private var toJudge: [GroupID: Int] = [:]
    /// As `StateGuard` has made them known.
    var disputes: [GroupID: Dispute]
    var comparisons: [UInt64: PieceComparison] = [:]
    var polls: [UInt64: DigestPoll] = [:]
    /// The ID of the next comparison or poll.
    var nextComparison: UInt64

    /// - Parameter firstQuestion: differs between starts, so that a late answer fits no other question.
    init(environment: Environment, firstQuestion: UInt64) {
        self.environment = environment
        policy = RebuildPolicy(own: environment.own)
        nextComparison = firstQuestion
        disputes = environment.stateGuard.disputes
        for group in disputes.keys { toJudge[group] = 0 }
    }

    func run() {
        var events: [Event] = []
        var nextLook = monotonicNanoseconds()
        var nextPoll = UInt64.max
        while environment.mailbox.take(into: &events, until: min(nextLook, nextPoll)),
            !environment.mailbox.hasClosed
        {
            for event in events {
                switch event {
                case .heard(let bytes, let node):
                    // Its checksum was right: another version's, or a mistake.
                    if let message = try? IntegrityMessage(decoding: bytes) { take(message, node) }
                case .compare(let group, let piece, let digest): compare(group, piece, digest)
                case .poll(let poll): begin(poll)
                case .forget(let group):
                    (digests[group], settled[group], toJudge[group], disputes[group]) = (
                        nil, nil, nil, nil
                    )
                    policy.forget(group)
                    comparisons = comparisons.filter { $0.value.group != group }
                }
            }
            let now = monotonicNanoseconds()
            nextPoll = advancePolls(now)
            if now >= nextLook {
                look(now)
                nextLook = now + Self.interval
            }
            environment.metrics.piecesCompared.set(comparisons.count)
        }
    }

    func voters(of group: GroupID) -> [NodeID] { environment.roster.voters(of: group) }
    func otherVoters(of group: GroupID) -> [NodeID] {
        voters(of: group).filter { $0 != environment.own }
    }

    func send(_ message: IntegrityMessage, _ node: NodeID) {
        environment.send(message.encoded(), node)
    }

    private func take(_ message: IntegrityMessage, _ node: NodeID) {
        switch message {
        case .marks(let groups, let asks):
            let now = monotonicNanoseconds()
            for told in groups where environment.stores[told.group] != nil {
                digests[told.group, default: ReplicaDigests()].hear(told, from: node, at: now)
                if toJudge[told.group] == nil { toJudge[told.group] = 0 }
                // A third must not take what is wrong before anybody has looked.
                if verdict(on: told.group) == .disputed {
                    environment.stateGuard.doubt(told.group)
                }
            }
            if asks {
                let own = groups.compactMap { marks(of: $0.group, answering: $0.marks) }
                send(.marks(own, asks: false), node)
                tellVoters(of: groups.filter { $0.standing == .impaired }.map(\.group), to: node)
            }
        case .voters(let placed): policy.learn(placed)
        case .question(let id, let group, let piece):
            send(.answer(id: id, digest(of: piece, group)), node)
        case .changesQuestion(let id, let group, let after, let through):
            let digest = reading(group) { reader throws(RecordStoreError) in
                try reader.digest(of: .changes(after: after, through: through))
            }
            send(.answer(id: id, digest), node)
        case .answer(let id, let digest):
            answered(id, digest, by: node)
            polled(id, digest, by: node)
        case .difference(let group, let piece): differs(piece, group)
        }
    }

    private func tellVoters(of groups: [GroupID], to node: NodeID) {
        guard !groups.isEmpty else { return }
        let placed = environment.roster.placedVoters(of: groups)
        if !placed.byGroup.isEmpty { send(.voters(placed), node) }
    }

    // MARK: Effect digests

    private func standing(of store: RecordStore) -> IntegrityMessage.Standing {
        switch store.trust {
        case .distrusted: .givenUp
        case .disputed: .impaired
        case .trusted: environment.stateGuard.isDamaged(store.group) ? .impaired : .sound
        }
    }

    /// - Parameter asked: what the receiver has told.
    private func marks(
        of group: GroupID, answering asked: [DigestMark] = []
    ) -> IntegrityMessage.GroupMarks? {
        environment.stores[group].map { store in
            let standing = standing(of: store)
            return IntegrityMessage.GroupMarks(
                group: group, standing: standing,
                marks: standing == .givenUp ? [] : store.digestTrail.answer(to: asked))
        }
    }

    private func look(_ now: UInt64) {
        let members = environment.roster.current.membership.staying.map(\.node)
        let reachedNow = members.filter { $0 != environment.own && environment.reaches($0) }
        if reachedNow != reached {
            reached = reachedNow
            settled = [:]
        }
        tellMarks()
        let groups = toJudge
        toJudge = [:]
        for (group, disputed) in groups { judge(group, members, disputed: disputed) }
        lookAtPieces(now)
        let doubted = toJudge.filter { $0.value > 0 }.map(\.key)
        environment.stateGuard.setDoubted(
            Set(doubted + comparisons.values.filter(\.differs).map(\.group)))
        environment.stateGuard.reconsider(mayGiveUp: mayGiveUp)
    }

    private func tellMarks() {
        var told: [IntegrityMessage.GroupMarks] = []
        let order = environment.stores.keys
        for offset in order.indices {
            let group = order[(position + offset) % order.count]
            guard let store = environment.stores[group] else { continue }
            let mark = store.digestMark
            if standing(of: store) == .sound {
                guard mark.index > .zero, settled[group] != mark else { continue }
                let holders = reached.filter { environment.roster.holds($0, group) }
                if holders.allSatisfy({ digests[group]?.hasConfirmed(mark, $0) ?? false }) {
                    settled[group] = mark
                    continue
                }
            }
            if let marks = marks(of: group) { told.append(marks) }
            if told.count == Self.groupsPerInterval {
                position = (position + offset + 1) % order.count
                break
            }
        }
        for node in reached {
            // This member's placements may be out of date if its state is damaged.
            let shared = told.filter {
                environment.roster.holds(node, $0.group)
                    || ($0.group.isPlaced && $0.standing == .impaired)
            }
            if !shared.isEmpty { send(.marks(shared, asks: true), node) }
        }
    }

    private func verdict(on group: GroupID) -> DigestVerdict {
        guard let store = environment.stores[group], let digests = digests[group] else {
            return .unopposed
        }
        return digests.verdict(
            on: store.digestTrail, at: environment.own, voters: voters(of: group))
    }

    /// - Parameter disputed: for how many intervals it has been.
    private func judge(_ group: GroupID, _ members: [NodeID], disputed: Int) {
        guard let store = environment.stores[group], store.trust != .distrusted else {
            disputes[group] = nil
            return
        }
        digests[group]?.forget(allBut: members)
        let generation = store.generation
        environment.metrics.digestsCompared.add(1)
        switch verdict(on: group) {
        case .agreed:
            if disputes[group]?.piece == nil { settle(group) }
        case .unopposed:
            if let dispute = disputes[group], dispute.piece == nil, isConceded(dispute, group) {
                settle(group)
            }
        case .outvoted:
            environment.metrics.damageFound.add(1)
            environment.stateGuard.distrust(
                group, of: generation,
                "its digest of the applied entries differs from the majority's")
        case .disputed:
            toJudge[group] = disputed + 1
            let relations = relations(group)
            let isAwaited = relations.contains { node, relation in
                relation == .unknown && reached.contains(node) && !hasGivenUp(node, group)
            }
            let patience = isAwaited ? Self.decisionIntervals : Self.disputeIntervals
            guard disputed + 1 >= patience else { return }
            var dispute = disputes[group] ?? Dispute()
            dispute.opponents.formUnion(relations.filter { $0.value == .different }.keys)
            declare(dispute, group, "digests of the applied entries")
        }
    }

    private func relations(_ group: GroupID) -> [NodeID: ReplicaDigests.Relation] {
        guard let store = environment.stores[group], let digests = digests[group] else {
            return [:]
        }
        return digests.relations(
            to: store.digestTrail, at: environment.own, voters: voters(of: group))
    }

    func hasGivenUp(_ node: NodeID, _ group: GroupID) -> Bool {
        digests[group]?.standing(of: node) == .givenUp
    }

    // MARK: Disputes

    func declare(_ dispute: Dispute, _ group: GroupID, _ what: String) {
        disputes[group] = dispute
        environment.stateGuard.dispute(group, dispute, what)
    }

    private func settle(_ group: GroupID) {
        disputes[group] = nil
        environment.stateGuard.settle(group)
    }

    /// Whether a dispute is over without a majority: all that had something else have given it up, by an
    /// operator's decision, or are members no more, or have what this node has.
    ///
    /// - Parameter agreeing: those that have said so of a piece; nil: by effect digests.
    func isConceded(_ dispute: Dispute, _ group: GroupID, agreeing: [NodeID]? = nil) -> Bool {
        let relations = relations(group)
        return !dispute.opponents.isEmpty
            && dispute.opponents.allSatisfy { node in
                !otherVoters(of: group).contains(node) || hasGivenUp(node, group)
                    || agreeing?.contains(node) ?? (relations[node] == .same)
            }
    }

    /// The piece of a dispute is the same everywhere, or nobody is left who has another.
    func pieceIsSettled(_ group: GroupID) {
        guard disputes[group]?.piece != nil else { return }
        disputes[group]?.piece = nil
        toJudge[group] = 0
    }

    private func mayGiveUp(_ group: GroupID, since: UInt64) -> Bool {
        policy.learn(environment.roster.placedVoters(of: [group]))
        let standings = reached.map { ($0, digests[group]?.standing(of: $0, since: since)) }
        return policy.mayGiveUp(
            group, members: environment.roster.current.membership.voters.map(\.node),
            standings: Dictionary(uniqueKeysWithValues: standings))
    }
}
