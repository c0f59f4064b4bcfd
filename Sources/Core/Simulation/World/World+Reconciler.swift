import Consensus
import MultiRaft
import Primitives
import RecordModel

// The reconciler of memberships as it ships (`MultiRaft/Membership`), in some of the runs: group 0 holds who
// is to belong to the cluster as the value of one key, and whoever leads it, or believes to, brings all
// groups there. What `MembershipManager` is in the daemon is here: looks, reads and writes of the record, and
// the way of orders, which are lost, late and repeated.
//
// Each node has one seat in a group, once. So no replica is lost in these runs (`mayLose`): in the daemon,
// too, a node that has lost one is replaced as a whole.
extension World {
    private static let recordKey: Bytes = Array("membership".utf8)

    /// Group 0 among the groups of these runs.
    private var system: Int { specs.count - 1 }

    func beginReconciling() {
        guard reconciles else { return }
        schedule(.reconcile, in: reconcilerChance.within(10_000...200_000))
    }

    // MARK: One look

    /// The groups are looked at before the record is read, and that is read as of now.
    func reconcile() {
        schedule(.reconcile, in: reconcilerChance.skewed(5_000...200_000))
        // A read would wake what must wake by itself.
        guard !isQuiet, drill == nil else { return }
        for node in nodes where node.isUp && node.pausedUntil <= now {
            guard let place = node.place(of: .system, specs),
                node.seats[place].last?.role == .leader, let views = node.core?.views
            else { continue }
            let token = node.nextSequence
            node.nextSequence += 1
            node.looks[token] = views
            post(.read(seat: place, token: token, deadline: deadline(of: node)), to: node)
        }
    }

    func deadline(of node: Node) -> MonotonicTime {
        MonotonicTime(nanoseconds: monotonic(node).nanoseconds + 1_000_000_000)
    }

    /// A read was served, or was not (no seat): it is a reconciler's, or somebody else's.
    func looked(_ token: UInt64, _ node: Node, _ place: Int?) -> Bool {
        guard let views = node.looks.removeValue(forKey: token) else { return false }
        if let place { post(.looked(seat: place, views), to: node) }
        return true
    }

    func takeSteps(_ node: Node, _ place: Int, seeing views: [GroupView]) {
        guard node.seats[place].isRunning, let core = node.core else { return }
        let (record, revision) = membership(node.seats[place])
        let ready = core.nodesInStep(in: .system)
        if let successor = record.successor(of: node.id, seeing: views, ready: ready) {
            let replica = core.replica(of: successor, in: .system)
            var outcome: TransferOutcome?
            tell(node) { outcome = $0.transfer(.system, to: replica) }
            if case .begun? = outcome {
                node.seats[place].transferAskedIn = node.seats[place].last?.term
                return
            }
        }
        var zones: [NodeID: ZoneID] = [:]
        for member in nodes { zones[member.id] = member.zone }
        for step in record.nextSteps(seeing: views, zones: zones) {
            switch step {
            case .record(let next):
                if next.removed.count > record.removed.count { reach(.memberLeft) }
                write(next, over: revision, at: node, place)
            case .order(let order): send(order, from: node, core)
            }
        }
    }

    // MARK: The record

    /// As a replica of group 0 has it. Until somebody writes it the founders are the members.
    private func membership(_ seat: Seat) -> (record: Membership, revision: Revision) {
        let founding = Membership(
            members: nodes[..<founders].map {
                ClusterMember($0.id, role: .voter, addresses: [address(of: $0)])
            })
        guard let machine = seat.machine as? RegisterMachine,
            let cell = machine.state.cell(Self.recordKey)
        else { return (founding, Revision.none) }
        do throws(DecodingFailure) {
            return (try Membership(decoding: cell.value), cell.modRevision)
        } catch {
            fail("group 0 holds no membership: \(error)")
            return (founding, cell.modRevision)
        }
    }

    private func address(of node: Node) -> String { "n\(node.number)" }

    /// Whoever has written meanwhile has changed what the next look finds.
    private func write(
        _ next: Membership, over revision: Revision, at node: Node, _ place: Int
    ) {
        write(next.encoded(), to: Self.recordKey, over: revision, at: node, place)
    }

    /// A compare-and-swap in group 0.
    func write(_ value: Bytes, to key: Bytes, over revision: Revision, at node: Node, _ place: Int)
    {
        submit(.compareAndPut(.modRevision(revision), value), to: key, at: node, place)
    }

    /// No client waits for the result.
    func submit(_ action: KeyRequest.Action, to key: Bytes, at node: Node, _ place: Int) {
        let sequence = node.nextSequence
        node.nextSequence += 1
        node.proposals[sequence] = ProposalUnderWay(seat: place, asker: .steward, serial: 0)
        let command = RegisterCommand(
            id: ProposalID(node: node.id, incarnation: node.incarnation, sequence: sequence),
            key: key, action: action)
        post(
            .propose(
                NodeProposal(
                    sequence: sequence, group: spec(node.seats[place]).id,
                    command: command.encoded(),
                    deadline: deadline(of: node))), to: node)
    }

    // MARK: Orders

    private func send(_ order: GroupOrder, from node: Node, _ core: MultiRaft) {
        guard let leader = core.group(order.group)?.leader,
            let to = core.node(of: leader, in: order.group)
        else { return }
        guard to != node.id else { return carryOut(order, at: node) }
        let number = Int(to.rawValue) - 1
        if isHurting, reconcilerChance.below(5) == 0 {
            let delay = reconcilerChance.skewed(5_000...3_000_000)
            schedule(.order(order, node: number), in: delay)
        }
        if network.isCut(node.number, number) || isHurting && reconcilerChance.below(5) == 0 {
            return
        }
        schedule(.order(order, node: number), in: reconcilerChance.within(profile.latency))
    }

    func deliver(_ order: GroupOrder, to node: Node) {
        guard node.isUp, !isQuiet, drill == nil else { return }
        post(.order(order), to: node)
    }

    func carryOut(_ order: GroupOrder, at node: Node) {
        guard let place = node.place(of: order.group, specs) else { return }
        let seat = node.seats[place]
        let before = seat.configuration
        let clock = wallClock(node)
        var outcome: OrderOutcome?
        tell(node) { outcome = $0.carryOut(order, wallClock: clock) }
        guard outcome == .taken, let last = seat.last else { return }
        trace.note(now, "node \(node.id) group \(order.group) takes the order \(order.change)")
        injected(.membership)
        let changes: [MemberChange]
        switch order.change {
        case .seat(let seating): changes = seating
        case .promote(let member): changes = [.setVoter(member)]
        case .exchange(let promoted, let demoted):
            changes = promoted.map(MemberChange.setVoter) + demoted.map(MemberChange.setLearner)
        // No rare path: who belongs to the group stays as it is.
        case .arrange: changes = []
        case .remove(let voter):
            changes = [.remove(voter)]
            noteRemoval(
                Checks.EntryName(index: last.configuration.index, term: last.term), of: seat.group)
        }
        for change in changes { notePath(of: change, before, by: seat) }
    }

    /// "no two groups are short of a voter at the same time" (docs/operations/membership.md)
    ///
    /// - Parameter entry: by which the group loses one.
    private func noteRemoval(_ entry: Checks.EntryName, of group: Int) {
        guard reconciles, isOpen(entry, of: group) else { return }
        for other in specs.indices where other != group {
            guard let removal = removals[other], isOpen(removal, of: other) else { continue }
            fail(
                "group \(specs[group].id) loses a voter by \(entry.index) while \(removal.index) of "
                    + "group \(specs[other].id), by which that loses one, is not committed")
        }
        removals[group] = entry
    }

    /// Whether the entry is not committed, and may be yet: terms never fall along a log, so none that holds
    /// a committed entry of a later term holds this one behind it.
    private func isOpen(_ entry: Checks.EntryName, of group: Int) -> Bool {
        let committed = checks.groups[group].committed
        return entry.index > LogIndex(UInt64(committed.count))
            && committed.last ?? .zero <= entry.term
    }

    // MARK: Operators

    func askForMembers() {
        guard let seat = leader(of: system)?.seat else { return }
        let record = membership(seat).record
        let learners = record.members.filter { $0.role == .learner }
        switch deedChance.below(5) {
        case 0, 1:
            let free = nodes.filter {
                record.member($0.id) == nil && !record.removed.contains($0.id)
            }
            guard !free.isEmpty else { return }
            let node = deedChance.pick(free)
            ask(
                .add(
                    node.id, addresses: [address(of: node)], asLearner: deedChance.below(3) == 0))
        case 2, 3:
            // So that one that is down costs no group its majority.
            let spare = record.voters.count > 3 ? record.staying : learners
            if !spare.isEmpty { ask(.remove(deedChance.pick(spare).node)) }
        default:
            if !learners.isEmpty { ask(.promote(deedChance.pick(learners).node)) }
        }
    }

    private func ask(_ request: MembershipRequest) {
        guard let (node, place, seat) = leader(of: system) else { return }
        let (record, revision) = membership(seat)
        let health = MembershipHealth(
            started: Set(nodes.map(\.id)),
            alive: Set(nodes.filter { $0.isUp && $0.pausedUntil <= now }.map(\.id)),
            isInStep: true)
        let next: Membership
        do throws(MembershipRefusal) {
            next = try record.granting(request, health)
        } catch {
            return
        }
        if case .add(let joiner, _, _) = request {
            guard giveSeats(to: nodes[Int(joiner.rawValue) - 1]) else { return }
        }
        trace.note(now, "node \(node.id) is asked for \(request)")
        write(next, over: revision, at: node, place)
    }

    /// A machine is to join: it has a seat in every group, and waits until these know it.
    ///
    /// - Returns: false when it could not be told of all groups.
    private func giveSeats(to node: Node) -> Bool {
        if !node.seats.isEmpty { return true }
        let books = specs.indices.compactMap { leader(of: $0)?.seat.configuration }
        guard books.count == specs.count else { return false }
        let replica = Membership.firstSeat(of: node.id)
        operatorState.places[replica] = node.number
        for (group, book) in books.enumerated() {
            let seat = newSeat(group, replica: replica, book)
            seat.givenAt = now
            seat.isWanted = true
            node.seats.append(seat)
        }
        if node.isUp {
            stop(node, keeping: .everything)
            restartLater(node)
        }
        return true
    }

    /// Whether a seat that its group does not know is nobody's. With a reconciler, once its node has left all
    /// groups: until then that may lead group 0, and must see the others.
    func isAbandoned(_ seat: Seat, at node: Node) -> Bool {
        guard reconciles else { return !seat.isWanted && placing == nil }
        guard let leading = leader(of: system)?.seat else { return false }
        return membership(leading).record.removed.contains(node.id)
    }

    /// What is not as group 0 says; nil when all is.
    func membersLack() -> String? {
        guard reconciles else { return nil }
        guard let seat = leader(of: system)?.seat else { return "group 0 has no leader" }
        let record = membership(seat).record
        for node in nodes[founders...]
        where !node.seats.isEmpty && record.member(node.id) == nil
            && !record.removed.contains(node.id)
        {
            // The request was lost. Whoever has started the machine asks again.
            ask(.add(node.id, addresses: [address(of: node)], asLearner: false))
            return "node \(node.id) is no member yet"
        }
        if let leaving = record.members.first(where: { $0.role == .leaving }) {
            return "node \(leaving.node) has not left"
        }
        func seats(_ role: ClusterMember.Role) -> Set<ReplicaID> {
            Set(record.members.filter { $0.role == role }.map { Membership.firstSeat(of: $0.node) })
        }
        for group in specs.indices {
            guard let last = leader(of: group)?.seat.last else { continue }
            let configuration = last.configuration.configuration
            guard last.configuration.index <= last.commitIndex, !configuration.voters.isJoint,
                Set(configuration.voters.incoming) == seats(.voter),
                Set(configuration.learners) == seats(.learner)
            else { return "group \(specs[group].id) has not the members that it should have" }
        }
        return nil
    }
}
