import Consensus
import Logging
import MultiRaft
import PeerProtocol
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import WireProtocol

/// What operators see and ask of availability zones (docs/operations/zones.md). What they wish stands in group 0's record
/// of the members. An override cannot: while writes wait for a zone, that record's would as well. So it stands
/// in the configuration of group 0 itself, whose entry a majority is enough for, and the other groups follow it.
extension MembershipManager {
    /// As this node knows it: it must be told while nothing can be written.
    func zones() async -> Result<ZoneReport, NodeError> {
        let records: MembershipRecords
        switch await knownMembershipRecords() {
        case .failure(let error): return .failure(error)
        case .success(let found): records = found
        }
        let health = await health(of: nil)
        guard let views = await keyspaceViews() else { return .failure(.stopping) }
        let membership = records.membership ?? founding
        let rules = views.map(\.configuration.zoneRule)
        let rule = ZoneRule(
            zonesMin: rules.map(\.zonesMin).min() ?? 0,
            isOverridden: rules.contains { $0.isOverridden })
        let zones = records.zones
        let answering = VoterZones(
            membership.voters.map(\.node).filter(health.alive.contains)
                .map { zones[$0] ?? .unknown }
        ).count
        let wished = membership.zonePolicy.preferred
        let preferred = records.members.first { zones[$0.id] == wished }?.zone ?? "\(wished)"
        return .success(
            ZoneReport(
                members: membership.staying.map { member in
                    let said = records.members.first { $0.id == member.node }
                    return ZoneReport.Seat(
                        member: MemberRecord(
                            id: member.node, name: said?.name ?? "", zone: said?.zone ?? "",
                            peerURLs: member.addresses, clientURLs: said?.clientURLs ?? [],
                            isLearner: member.role == .learner),
                        answers: member.role == .voter && health.alive.contains(member.node))
                },
                policy: membership.zonePolicy,
                preferred: wished == .unknown ? "" : preferred,
                rule: rule, isWaiting: rule.holdsCommit && answering < rule.zonesNeeded,
                zonesAssured: views.map { $0.zonesAssured(zones) }.min() ?? 1))
    }

    /// Lets writes go on that wait for a zone, or has them wait again from now on. Answers once every keyspace's
    /// group holds to it.
    func overrideZoneRule(_ isOverridden: Bool) async -> Result<Void, MembershipFailure> {
        let deadline = ContinuousClock.now + context.requestTimeout
        if !isOverridden, let failure = await reasonNotToRestore() { return .failure(failure) }
        while true {
            let seats = await mailboxes.withGroups { multi in
                var seats: [(view: GroupView, leader: NodeID?)] = []
                for group in self.stores.builtInGroups {
                    guard let view = multi.view(of: group) else { continue }
                    let leader = multi.group(group)?.leader
                    seats.append((view, leader.flatMap { multi.node(of: $0, in: group) }))
                }
                return seats
            }
            guard let seats else { return .failure(.node(.stopping)) }
            let zonesMin = seats.map { $0.view.configuration.zoneRule.zonesMin }.max() ?? 0
            guard zonesMin > 1 else { return .failure(.refused(.noZoneRule)) }
            // An override stands in group 0 even where the rule has not come to that yet: the others would lose
            // theirs as soon as the zone is back for a moment.
            let ruled = seats.filter { seat in
                seat.view.configuration.zoneRule.zonesNeeded > 1
                    || isOverridden && seat.view.group == .system
            }
            // Group 0 first, and the others once it has committed: they are held to what it says.
            let next = ruled.first { seat in
                !seat.view.isCommitted
                    || seat.view.configuration.zoneRule.isOverridden != isOverridden
            }
            guard let next else {
                logger.notice(
                    "the zone rule's override was updated",
                    metadata: ["overridden": "\(isOverridden)"])
                keeper.wake()
                return .success(())
            }
            var rule = next.view.configuration.zoneRule
            let isTaken = rule.isOverridden == isOverridden
            if !isTaken, let leader = next.leader {
                rule.isOverridden = isOverridden
                if rule.zonesNeeded < 2 { rule.zonesMin = zonesMin }
                let order = GroupOrder(
                    group: next.view.group, basis: next.view.index, change: .arrange([], rule))
                if leader == id {
                    await carryOut(order)
                } else {
                    transport.send(.order(order), to: leader)
                }
            }
            guard ContinuousClock.now < deadline else {
                // Nothing has been taken back while group 0 has not: its leader finds too few zones in step. One
                // that is in its log and not committed yet holds as soon as the zone is back.
                return !isOverridden && !isTaken && next.view.group == .system
                    ? .failure(.refused(.zonesSilent(needed: rule.zonesNeeded)))
                    : .failure(.node(.outcomeUnknown))
            }
            try? await Task.sleep(for: .milliseconds(20))
        }
    }

    /// Every write would wait at once.
    private func reasonNotToRestore() async -> MembershipFailure? {
        switch await knownMembershipRecords() {
        case .failure(let error): return .node(error)
        case .success(let records):
            var health = await health(of: nil)
            health.zones = records.zones
            do throws(MembershipRefusal) {
                try (records.membership ?? founding).checkZones(health)
                return nil
            } catch {
                return .refused(error)
            }
        }
    }

    /// Whether every keyspace's group has what the record wishes of zones, as this node knows them.
    func zonesAreArranged() async -> Bool {
        guard case .success(let records) = await knownMembershipRecords(),
            let views = await keyspaceViews()
        else { return false }
        let membership = records.membership ?? founding
        let isOverridden = await zoneRuleIsOverridden()
        return views.allSatisfy { view in
            view.isSettled
                && membership.arrangement(of: view, records.zones, isOverridden: isOverridden)
                    == nil
        }
    }

    /// What group 0 says, for all groups.
    func zoneRuleIsOverridden() async -> Bool {
        await mailboxes.withGroups {
            $0.view(of: .system)?.configuration.zoneRule.isOverridden ?? false
        } ?? false
    }

    private func knownMembershipRecords() async -> Result<MembershipRecords, NodeError> {
        let read = await reads.read(.system, linearizable: false) {
            reader throws(RecordReadFailure) in try MembershipRecords.read(reader)
        }
        return read.flatMap(\.self)
    }

    private func keyspaceViews() async -> [GroupView]? {
        await mailboxes.withGroups { multi in
            var views: [GroupView] = []
            for group in self.stores.builtInGroups {
                if let view = multi.view(of: group) { views.append(view) }
            }
            return views
        }
    }
}
