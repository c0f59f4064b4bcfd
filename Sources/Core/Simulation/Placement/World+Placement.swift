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

    func followPlacements() {
        guard let pause = placing?.chance.skewed(5_000...200_000) else { return }
        schedule(.placement, in: pause)
        // These phases check what happens without requests, or with a fixed set of voters.
        guard !isQuiet, drill == nil, minority == nil else { return }
        for node in nodes where node.isUp && node.pausedUntil <= now {
            guard let records = placements(at: node) else { continue }
            hostReplicas(node, records)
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
        let replicas = placement.replicas.map { "\($0.id) on \($0.node) \($0.state)" }
        trace.note(now, "node \(node.id) writes the placement of \(placement.group): \(replicas)")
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
                    giveUp(seat, at: node)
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
                !nextSteps(of: placement, seeing: view).isEmpty
            else { continue }
            read(.system, at: node, then: .records(view))
        }
    }

    func nextSteps(of placement: Placement, seeing view: GroupView) -> [PlacementStep] {
        let cluster = Membership(
            members: nodes.map { node in
                var member = ClusterMember(node.id, role: .voter, addresses: [])
                member.isDrained = placing?.marked.map { $0 == (node.id, .drained) } ?? false
                return member
            }, zonePolicy: ZonePolicy(preferred: placing?.preferred ?? .unknown))
        let zones = Dictionary(uniqueKeysWithValues: nodes.map { ($0.id, $0.zone) })
        return placement.nextSteps(
            seeing: view, in: cluster, zones: zones, isOverridden: false,
            exchanges: options.sabotage != .movesInTwoSteps)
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
            for step in nextSteps(of: placement, seeing: view) {
                switch step {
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
