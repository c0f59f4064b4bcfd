import Consensus
import MultiRaft
import Primitives
import RecordModel
import RecordStore

/// What the lease thread of a node holds for the group of records: the leader's clock that ships, and
/// what waits for it. Forgotten with the process.
struct LeaseKeeping {
    var clock: LeaseClock?
    /// The clock at an earlier moment of this life.
    var earlier: LeaseClock?
    var notices: [LeaseNotice] = []
    var isTurnDue = false
    /// Keep-alives that are with the clock or with the reads, by token.
    var questions: [UInt64: KeepAlive] = [:]
    /// Reads that confirm who leads, by the core's token.
    var confirmations: [UInt64: UInt64] = [:]
    /// When the first lease may have ended, as a tick of the core: the group is awake then.
    var wakeTick: UInt64?
}

/// Something that the lease thread is told.
enum LeaseNotice {
    case role(RoleChange)
    case changed([LeaseChange])
    case asked(KeepAlive)
    /// nil: the read failed.
    case confirmed(UInt64, in: Term?)
    case proposalFailed(LeaseCommand)
}

/// A holder wants its lease to go on.
struct KeepAlive {
    var holder: Int
    var lease: LeaseID
    /// Of the holder's keep-alives.
    var serial: Int
    var sentAt: UInt64
}

// As the daemon's `LeaseKeeper` does, but that a question goes to a node that takes itself for the
// leader, and is not sent on.
extension World {
    /// Small, so that a run meets them: a new leader begins with what a checkpoint left, and some ends of
    /// leases wait for others. Sessions last, and would be written down for ever.
    private var clockSettings: LeaseClock.Settings {
        var settings = LeaseClock.Settings()
        if sessionClients.isEmpty { settings.checkpointInterval = .milliseconds(700) }
        settings.expiriesMax = 2
        return settings
    }

    func beginLeases(_ seat: Seat, _ node: Node) {
        guard let records = seat.machine as? RecordMachine, keepsRecords(seat), !isStaged,
            !options.isTraced
        else {
            return
        }
        node.leases = LeaseKeeping()
        node.leases.clock = LeaseClock(
            leases: records.leasesAtStart, settings: clockSettings, now: monotonic(node))
    }

    func tellLeases(_ notice: LeaseNotice, at node: Node) {
        guard node.leases.clock != nil else { return }
        node.leases.notices.append(notice)
        guard !node.leases.isTurnDue else { return }
        node.leases.isTurnDue = true
        schedule(
            .leaseTurn(node: node.number, life: node.life), in: timeChance.skewed(5...3_000))
    }

    func leaseTurn(_ node: Node) {
        let notices = node.leases.notices
        node.leases.notices = []
        node.leases.isTurnDue = false
        guard let place = node.seats.firstIndex(where: { $0.isRunning && keepsRecords($0) }) else {
            return
        }
        let clock = monotonic(node)
        for notice in notices { handle(notice, node, place, clock) }
        advanceLeases(node, place, clock)
    }

    /// With each tick of the node: what the lease thread would wake up for.
    func lookAtLeases(_ node: Node) {
        guard let next = node.leases.clock?.nextTime, !node.leases.isTurnDue,
            next <= monotonic(node)
        else { return }
        node.leases.isTurnDue = true
        schedule(.leaseTurn(node: node.number, life: node.life), in: timeChance.within(5...500))
    }

    private func handle(_ notice: LeaseNotice, _ node: Node, _ place: Int, _ now: MonotonicTime) {
        switch notice {
        case .role(let change):
            step(node, place) {
                change.role == .leader
                    ? $0.leadershipBegan(in: change.term, now: now)
                    : $0.leadershipEnded(now: now)
            }
        case .changed(let changes):
            for change in changes { step(node, place) { $0.changed(change, now: now) } }
        case .asked(let question):
            guard node.leases.clock?.term != nil else {
                return keepAliveAnswered(question, .notLeader)
            }
            let token = node.nextSequence
            node.nextSequence += 2
            node.leases.questions[token] = question
            node.leases.clock?.keepAliveIsPending(question.lease, now: now)
            node.leases.confirmations[token + 1] = token
            let deadline = MonotonicTime(nanoseconds: now.nanoseconds + 1_500_000_000)
            post(.read(seat: place, token: token + 1, deadline: deadline), to: node)
        case .confirmed(let token, let term):
            guard let question = node.leases.questions[token] else { return }
            guard let term else {
                node.leases.questions[token] = nil
                return keepAliveAnswered(question, .notLeader)
            }
            step(node, place) {
                $0.keptAlive(token, question.lease, confirmedIn: term, now: now)
            }
        case .proposalFailed(let command):
            step(node, place) { $0.proposalFailed(command, now: now) }
        }
    }

    private func step(_ node: Node, _ place: Int, _ body: (inout LeaseClock) -> [LeaseEffect]) {
        guard node.leases.clock != nil else { return }
        for effect in body(&node.leases.clock!) {
            switch effect {
            case .propose(let command):
                if case .checkpoint = command { reach(.leaseCheckpointed) }
                if case .renew = command { reach(.leaseRenewed) }
                propose(
                    .lease(command), at: node, place,
                    for: .clock(node: node.number, command), patience: 2_500_000)
            case .answer(let token, let answer):
                guard let question = node.leases.questions.removeValue(forKey: token) else {
                    fail("node \(node.id): a keep-alive is answered twice")
                    continue
                }
                keepAliveAnswered(question, answer)
            }
        }
    }

    private func advanceLeases(_ node: Node, _ place: Int, _ now: MonotonicTime) {
        if let next = node.leases.clock?.nextTime, next <= now {
            for lease in node.leases.questions.values.map(\.lease) {
                node.leases.clock?.keepAliveIsPending(lease, now: now)
            }
        }
        step(node, place) { $0.advanced(now: now) }
        guard let clock = node.leases.clock, let ticks = node.ticks else { return }
        if checks.isSampled(every: 37) {
            clock.checkInvariants(since: node.leases.earlier)
            node.leases.earlier = clock
        }
        let tick = clock.nextLook.map { time in
            let wait = time > now ? time.nanoseconds - now.nanoseconds : 0
            return ticks + wait / (self.tick * 1_000) + 1
        }
        // Of later times it is told when the one that it knows has come.
        if let known = node.leases.wakeTick, let tick, known <= tick, known > ticks { return }
        guard node.leases.wakeTick != tick else { return }
        node.leases.wakeTick = tick
        post(.promised(seat: place), to: node)
    }

    /// What came of a decision: it was applied and not refused, or the clock is told.
    func clockTold(_ node: Node, _ command: LeaseCommand, _ outcome: WorkOutcome) {
        if case .answer(.done) = outcome { return }
        tellLeases(.proposalFailed(command), at: node)
    }

    /// A read was served, or was not: it is the lease thread's, or a client's.
    func confirmed(_ token: UInt64, _ node: Node, _ seat: Seat?) -> Bool {
        guard let question = node.leases.confirmations.removeValue(forKey: token) else {
            return false
        }
        let term = (seat?.machine as? RecordMachine)?.running.appliedTerm
        tellLeases(.confirmed(question, in: term), at: node)
        return true
    }

    func keepsRecords(_ seat: Seat) -> Bool { spec(seat).machine == .records }

    /// Proposes a command of the record store on a node.
    func propose(
        _ body: Command.Body, actor: String? = nil, at node: Node, _ place: Int, for asker: Asker,
        serial: Int = 0,
        patience: UInt64
    ) {
        let sequence = node.nextSequence
        node.nextSequence += 1
        node.proposals[sequence] = ProposalUnderWay(seat: place, asker: asker, serial: serial)
        let id = ProposalID(node: node.id, incarnation: node.incarnation, sequence: sequence)
        noteProposed(id, by: asker, serial: serial)
        post(
            .propose(
                NodeProposal(
                    sequence: sequence, group: specs[node.seats[place].group].id,
                    command: Command(id: id, body: body, actor: actor).encode(),
                    deadline: MonotonicTime(
                        nanoseconds: monotonic(node).nanoseconds + patience * 1_000))), to: node)
    }
}
