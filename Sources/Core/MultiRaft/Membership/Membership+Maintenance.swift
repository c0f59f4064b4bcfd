import Consensus
import Primitives

// Drains, standbys and replacements. Each is one change of the record, which the reconciler then carries out, so none
// depends on the client or the member that asked for it.
extension Membership {
    /// Each costs the leaders as much as a voter.
    package static let standbysMax = 5

    /// The ID under which a quarantined member rejoins. It is derived, so that the member recognises its successor in
    /// the record even after a restart, and never mistakes an operator's replacement for it.
    package static func rebuiltID(of node: NodeID) -> NodeID {
        // A full-period generator (Knuth's MMIX), so a chain of rebuilds never repeats an ID.
        let next = node.rawValue &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
        return next == 0 ? rebuiltID(of: NodeID(next)) : NodeID(next)
    }

    mutating func apply(
        _ request: MaintenanceRequest, _ health: MembershipHealth
    ) throws(MembershipRefusal) {
        switch request {
        case .drain(let nodes):
            for node in nodes { modify(try stayingMember(node).node) { $0.isDrained = true } }
            try checkSurvives(losing: voters.filter(\.isDrained).map(\.node), health)
        case .undrain(let nodes):
            for node in nodes { modify(try stayingMember(node).node) { $0.isDrained = false } }
        case .addStandby(let node, let addresses):
            guard members.count(where: \.isStandby) < Self.standbysMax else {
                throw .maintenance(.tooManyStandbys)
            }
            var standby = ClusterMember(node, role: .learner, addresses: addresses)
            standby.isStandby = true
            try insert(standby)
        case .addStorage(let node, let addresses):
            var member = ClusterMember(node, role: .learner, addresses: addresses)
            member.isStorage = true
            try insert(member)
        case .replace(let node, let successor):
            try replace(try unreplacedMember(node), by: successor, health)
        case .rebuild(let node):
            // The member is about to delete its data, so every other voter must have a copy.
            let old = try unreplacedMember(node)
            let others = voters.map(\.node).filter { $0 != node }
            if let behind = others.first(where: {
                !health.caughtUp.contains($0) || health.sick.contains($0)
            }) {
                throw .maintenance(.notCaughtUp(behind))
            }
            try checkSurvives(losing: [node], health)
            try swap(old, for: Self.rebuiltID(of: node), addresses: old.addresses)
        case .autopilotReplace(let node, let standby):
            let allowed = autopilotReplacements(
                silentSeconds: [node: .max], zones: health.zones, stranded: health.stranded)
            guard !health.healthy.contains(node), allowed.contains(where: { $0.standby == standby })
            else { throw .maintenance(.autopilotOvertaken) }
            try replace(try unreplacedMember(node), by: .learner(standby), health)
        case .autopilot(let seconds): autopilotSeconds = seconds
        }
    }

    /// A voter that can keep running, or may come back, is removed only after its successor votes everywhere.
    private mutating func replace(
        _ old: ClusterMember, by successor: MaintenanceRequest.Successor, _ health: MembershipHealth
    ) throws(MembershipRefusal) {
        switch successor {
        case .inPlace(let node):
            guard !health.alive.contains(old.node) else { throw .maintenance(.stillRunning) }
            if old.role == .voter { try checkRemovingVoter(old.node, health) }
            try swap(old, for: node, addresses: old.addresses)
        case .new(let node, let addresses):
            guard old.replaces == nil else { throw .maintenance(.isSuccessor) }
            try checkNew(addresses, but: nil)
            guard old.role == .voter else {
                try swap(old, for: node, addresses: addresses)
                // The drain was of the old machine.
                return modify(node) { $0.isDrained = false }
            }
            var member = ClusterMember(node, role: .voter, addresses: addresses)
            member.replaces = old.node
            try insert(member)
        case .learner(let node):
            guard old.role == .voter, try stayingMember(node).role == .learner else {
                throw .maintenance(.wrongRoles)
            }
            guard old.replaces == nil else { throw .maintenance(.isSuccessor) }
            guard member(node)?.isStorage == false else { throw .maintenance(.isStorage) }
            guard health.caughtUp.contains(node), !health.sick.contains(node) else {
                throw .maintenance(.notCaughtUp(node))
            }
            set(.voter, of: node)
            try checkSparingZone(of: old.node, health)
            modify(node) { ($0.replaces, $0.isDrained) = (old.node, false) }
        }
    }

    /// Removes a member at once, and gives its role and settings to a new one.
    private mutating func swap(
        _ old: ClusterMember, for node: NodeID, addresses: [String]
    ) throws(MembershipRefusal) {
        var new = old
        (new.node, new.addresses) = (node, addresses)
        set(.leaving, of: old.node)
        try insert(new)
    }

    private mutating func insert(_ member: ClusterMember) throws(MembershipRefusal) {
        try checkNew(member.addresses, but: nil)
        guard members.count < Self.membersMax else {
            throw .tooManyMembers(limit: Self.membersMax)
        }
        members.append(member)
        members.sort { $0.node < $1.node }
    }

    private func stayingMember(_ node: NodeID) throws(MembershipRefusal) -> ClusterMember {
        guard let member = member(node), member.role != .leaving else { throw .notFound }
        return member
    }

    private func unreplacedMember(_ node: NodeID) throws(MembershipRefusal) -> ClusterMember {
        if let successor = staying.first(where: { $0.replaces == node }) {
            throw .maintenance(.alreadyBeingReplaced(by: successor.node))
        }
        return try stayingMember(node)
    }

    private func checkSurvives(losing nodes: [NodeID], _ health: MembershipHealth)
        throws(MembershipRefusal)
    {
        switch safety(health, counting: health.caughtUp).shortfall(losing: {
            nodes.contains($0.node)
        }) {
        case nil: break
        case .voters(let available, let needed):
            throw .maintenance(.quorumNeeded(available: available, needed: needed))
        case .zones(let available, let needed):
            throw .maintenance(.zonesNeeded(available: available, needed: needed))
        }
    }

    /// Each successor, and the voter that it replaces. A voter stays while an operator's zone rule needs it.
    func replacedVoters(_ zones: [NodeID: ZoneID], isOverridden: Bool) -> [NodeID: NodeID] {
        let health = MembershipHealth(
            started: [], alive: [], zones: zones, isOverridden: isOverridden)
        return voters.reduce(into: [:]) { replaced, successor in
            guard let old = successor.replaces, (try? checkSparingZone(of: old, health)) != nil
            else { return }
            replaced[successor.node] = old
        }
    }

    /// A step of the reconciler.
    mutating func retireReplaced(
        _ views: [GroupView], _ zones: [NodeID: ZoneID], isOverridden: Bool
    ) {
        for successor in voters {
            guard let old = replacedVoters(zones, isOverridden: isOverridden)[successor.node],
                views.allSatisfy({ $0.isSettled && $0.hasVoter(on: successor.node) })
            else { continue }
            set(.leaving, of: old)
        }
    }

    /// The replacement that autopilot makes now. It makes one at a time, within a zone, and leaves drained voters
    /// alone, because an operator has stopped them on purpose.
    ///
    /// - Parameter silentSeconds: for how long each unreachable or sick member has been so.
    /// - Parameter stranded: leaving members that it does not wait for.
    /// - Returns: the candidates, best first. `granting` refuses a standby that has not caught up.
    package func autopilotReplacements(
        silentSeconds: [NodeID: UInt64], zones: [NodeID: ZoneID], stranded: Set<NodeID> = []
    ) -> [(dead: NodeID, standby: NodeID)] {
        guard let autopilotSeconds,
            !members.contains(where: {
                $0.role == .leaving && !stranded.contains($0.node) || $0.replaces != nil
            })
        else { return [] }
        let standbys = members.filter {
            $0.isStandby && !$0.isDrained && silentSeconds[$0.node] == nil
        }
        return voters.flatMap { voter -> [(dead: NodeID, standby: NodeID)] in
            guard !voter.isDrained, silentSeconds[voter.node, default: 0] >= autopilotSeconds,
                let zone = zones[voter.node]
            else { return [] }
            return standbys.filter { zones[$0.node] == zone }.map { (voter.node, $0.node) }
        }
    }
}

extension GroupView {
    func hasVoter(on node: NodeID) -> Bool {
        configuration.seat(of: node).map { configuration.voters.incoming.contains($0.replica) }
            ?? false
    }
}
