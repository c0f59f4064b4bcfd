import Consensus
import MultiRaft
import Primitives
import RecordModel

// What `PlacementManager` and `ReplicaHost` do in the daemon: every node opens and erases its replicas, and the leader
// of each placed group follows `Placement.nextSteps`.
extension World {
    /// The other nodes are learners of group 0, as storage members are.
    func foundStorageMembers() {
        let system = specs.count - 1
        let members = nodes.map { Member(ReplicaID($0.id.rawValue), node: $0.id, zone: $0.zone) }
        let configuration = Configuration(
            voters: JointConfiguration(incoming: members[..<founders].map(\.replica)),
            learners: members[founders...].map(\.replica), members: members)
        for (node, member) in zip(nodes, members) {
            operatorState.places[member.replica] = node.number
            node.seats.removeAll { $0.group == system }
            node.seats.append(newSeat(system, replica: member.replica, configuration))
        }
    }

    var hasSickMembers: Bool { placing?.hasSickMembers == true }
    var zonesOfNodes: [NodeID: ZoneID] {
        Dictionary(uniqueKeysWithValues: nodes.map { ($0.id, $0.zone) })
    }

    /// Autopilot is on in a `SickRun`.
    var placedMembership: Membership {
        let members = nodes.map { node in
            let (mark, isStorage) = (placing?.marks[node.id], node.number >= founders)
            var member = ClusterMember(
                node.id, role: mark == .leaving ? .leaving : isStorage ? .learner : .voter,
                addresses: [])
            (member.isDrained, member.isStorage) = (mark == .drained, isStorage)
            return member
        }
        let cluster = Membership(
            members: members, zonePolicy: ZonePolicy(preferred: placing?.preferred ?? .unknown))
        do {
            return try cluster.granting(
                .maintenance(.autopilot(deadAfterSeconds: hasSickMembers ? 5 : nil)),
                MembershipHealth(started: [], alive: []))
        } catch {
            preconditionFailure("autopilot is refused: \(error)")
        }
    }

    func beginPlacing() {
        schedule(.monitors, in: 0)
        schedule(.placement, in: 0)
    }

    func followPlacements() {
        guard let pause = placing?.chance.skewed(5_000...200_000) else { return }
        schedule(.placement, in: hasSickMembers ? pause / 2 : pause)
        // These phases check what happens without requests, or with a fixed set of voters.
        guard !isQuiet, drill == nil, minority == nil else { return }
        for node in nodes where node.isUp && node.pausedUntil <= now {
            guard let records = placements(at: node) else { continue }
            if !node.isHung { hostReplicas(node, records) }
            guard node.isUp else { continue }
            lookAtLedGroups(node, records)
            plan(at: node, records)
        }
    }

    /// As far as the node has applied group 0.
    func placements(at node: Node) -> PlacementSnapshot? {
        guard let place = node.place(of: .system, specs),
            let machine = node.seats[place].machine as? RegisterMachine
        else { return nil }
        do throws(DecodingFailure) {
            return try PlacementSnapshot(machine.state)
        } catch {
            fail("group 0 holds a placement that cannot be read: \(error)")
            return nil
        }
    }

    func write(_ placement: Placement, over records: PlacementSnapshot, at node: Node) {
        guard let place = node.place(of: .system, specs),
            let version = records.versions[placement.group]
        else { return }
        trace.note(
            now, "node \(node.id) writes the placement of \(placement.group): \(placement.shown)")
        write(
            placement.encoded(), to: PlacementSnapshot.key(of: placement.group), over: version,
            at: node, place)
    }

    // MARK: Every node

    private func hostReplicas(_ node: Node, _ records: PlacementSnapshot) {
        // After a restart the node replays older placements.
        guard records.revision >= node.hostedRevision else { return }
        node.hostedRevision = records.revision
        for var placement in records.placements where node.isUp {
            guard let group = specs.firstIndex(where: { $0.id == placement.group }) else {
                continue
            }
            let own = placement.replica(on: node.id)
            let wanted = own.flatMap { $0.state == .retired ? nil : $0.id }
            if let seat = node.seats.first(where: { $0.group == group && !$0.isGivenUp }) {
                if seat.replica != wanted {
                    checkErasing(seat)
                    if hasSickMembers { erase(seat, at: node) } else { giveUp(seat, at: node) }
                } else if own?.state == .joining {
                    introduce(placement, at: node)
                }
            } else if let wanted {
                let bootstrap = Configuration(
                    voters: JointConfiguration(incoming: placement.founders.map(\.replica)),
                    members: placement.founders)
                _ = open(newSeat(group, replica: wanted, bootstrap), at: node)
            } else if own != nil {
                reach(.replicaMoved)
                placement.replicas.removeAll { $0.node == node.id }
                write(placement, over: records, at: node)
            }
        }
    }

    /// Without a restart, once no work of the replica is in flight.
    private func erase(_ seat: Seat, at node: Node) {
        guard !node.isLogBusy, !node.isApplyBusy, node.notices.isEmpty else { return }
        trace.note(now, "node \(node.id) erases replica \(seat.replica) of group \(spec(seat).id)")
        (seat.isRunning, seat.isGivenUp, seat.last, node.earlier) = (false, true, nil, nil)
        let group = spec(seat).id
        tell(node) { $0.remove(group) }
        endTurn(node)
    }

    private func introduce(_ placement: Placement, at node: Node) {
        tell(node) { core in
            for replica in placement.replicas {
                core.setAddress(of: replica.id, in: placement.group, to: replica.node)
            }
        }
    }

    // MARK: The leader of a placed group

    private func lookAtLedGroups(_ node: Node, _ records: PlacementSnapshot) {
        for placement in records.placements where !node.placement.busy.contains(placement.group) {
            guard node.core?.group(placement.group)?.role == .leader,
                let view = node.core?.view(of: placement.group),
                !nextSteps(of: placement, seeing: view, at: node).isEmpty
            else { continue }
            read(.system, at: node, then: .records(view))
        }
    }

    func nextSteps(of placement: Placement, seeing view: GroupView, at node: Node)
        -> [PlacementStep]
    {
        let steps: [PlacementStep] = placement.nextSteps(
            seeing: view, in: placedMembership, zones: zonesOfNodes, isOverridden: false,
            health: node.monitor.health)
        guard options.sabotage == .movesInTwoSteps else { return steps }
        return steps.map { step in
            guard case .order(var order) = step,
                case .exchange(let promoting, let demoting) = order.change
            else { return step }
            order.change = promoting.first.map { .promote($0) } ?? .remove(demoting[0].replica)
            return .order(order)
        }
    }

    private func read(_ group: GroupID, at node: Node, then next: PlacementProcess.Read) {
        guard let place = node.place(of: group, specs) else { return }
        let token = node.nextSequence
        node.nextSequence += 1
        node.placement.reads[token] = next
        node.placement.busy.insert(next.view.group)
        post(.read(seat: place, token: token, deadline: deadline(of: node)), to: node)
    }

    /// - Returns: false if the read is not one of these.
    func placementReadEnded(_ token: UInt64, _ node: Node, isServed: Bool) -> Bool {
        guard let next = node.placement.reads.removeValue(forKey: token) else { return false }
        if isServed {
            post(.placementRead(next), to: node)
        } else {
            node.placement.busy.remove(next.view.group)
        }
        return true
    }

    func continueLook(_ next: PlacementProcess.Read, at node: Node) {
        node.placement.busy.remove(next.view.group)
        switch next {
        case .records(let view):
            guard let records = placements(at: node),
                let placement = records.placement(of: view.group)
            else { return }
            for step in nextSteps(of: placement, seeing: view, at: node) {
                switch step {
                case .order(let order) where hasSickMembers: carryOutChecked(order, at: node)
                case .order(let order): carryOut(order, at: node)
                case .record(let record):
                    read(
                        view.group, at: node, then: .leadership(view, record: record, over: records)
                    )
                }
            }
        case .leadership(let view, let record, let records):
            if node.core?.view(of: view.group) == view { write(record, over: records, at: node) }
        }
    }
}
