import Consensus
import Primitives

/// How a group stands, as one of its replicas has it: perhaps behind, never ahead of what is.
package struct GroupView: Hashable, Sendable {
    package var group: GroupID
    /// In force.
    package var configuration: Configuration
    /// The entry that brought it.
    package var index: LogIndex
    package var isCommitted: Bool
    /// The replica takes no part any more: what it has will stay as it is.
    package var isQuarantined: Bool

    package init(
        group: GroupID, configuration: Configuration, index: LogIndex, isCommitted: Bool,
        isQuarantined: Bool = false
    ) {
        self.group = group
        self.configuration = configuration
        self.index = index
        self.isCommitted = isCommitted
        self.isQuarantined = isQuarantined
    }

    /// Nothing is on its way.
    package var isSettled: Bool { isCommitted && !configuration.voters.isJoint }
}

/// What the reconciler does next. Each may be done twice, late, or not at all: the next look at the
/// groups finds what is left to do.
package enum MembershipStep: Hashable, Sendable {
    /// Goes to the group's leader (`MultiRaft.carryOut`).
    case order(GroupOrder)
    /// Group 0 is to hold this instead, unless it holds something else by now.
    case record(Membership)
}

// From what is desired and what the groups are like to what is done next. Nobody remembers anything
// between two looks, so whoever leads group 0 goes on where another has stopped.
//
// Growing may happen in many groups at once: a learner costs no majority anything, and becomes a voter
// only when it can vote at once. An exchange leaves a group as many voters as it had. Other voters leave
// one group after the other. What keeps two reconcilers
// from taking voters out of two groups is not that one of them is the leader, which it may only
// believe: it is `shrinking`, which group 0 gives to one group at a time, and the configuration entry
// that an order names, which only one order can replace.
extension Membership {
    /// Orders that leave in one look at most: with thousands of groups the others wait for the next.
    package static let ordersMax = 256

    /// The seat of a node's first replica in a group. A later one must have another name, and a place
    /// in the record that says so: there is none yet.
    package static func firstSeat(of node: NodeID) -> ReplicaID { ReplicaID(node.rawValue) }

    /// This record must be read after the groups were looked at, and as of then: an older one would
    /// seat those that have been removed since.
    ///
    /// - Parameters:
    ///   - views: of all groups of the cluster.
    ///   - zones: where members stand, of those that have said so; `unknown`: they were not told.
    ///   - isOverridden: whether group 0's own zone rule is, read after the groups like this record.
    /// - Returns: nothing when the groups are as desired, or when something must end first.
    package func nextSteps(
        seeing views: [GroupView], zones: [NodeID: ZoneID] = [:], isOverridden: Bool = false
    ) -> [MembershipStep] {
        let replaced = replacedVoters(zones, isOverridden: isOverridden)
        var steps: [MembershipStep] = []
        // Of thousands of groups most have the same members, and lack the same.
        var last: (view: GroupView, lacks: GroupOrder.Change?, awaitsRule: Bool)?
        for view in views where steps.count < Self.ordersMax {
            if last?.view.configuration != view.configuration
                || last?.view.isSettled != view.isSettled
            {
                let lacks = arrangement(
                    of: view.configuration, isSettled: view.isSettled, zones,
                    isOverridden: isOverridden)
                last = (view, lacks, awaitsRule(view.configuration, lacking: lacks, zones))
            }
            // The first order that is taken makes the others void. What is wished of zones may have to wait
            // for one that is lost, and the others must not.
            if let lacks = last?.lacks {
                steps.append(
                    .order(GroupOrder(group: view.group, basis: view.index, change: lacks)))
            }
            guard view.isSettled else { continue }
            for order in growth(of: view, zones, replaced: replaced) {
                switch order.change {
                case .promote, .exchange: if last?.awaitsRule == true { continue }
                case .seat, .remove, .arrange: break
                }
                steps.append(.order(order))
            }
        }
        var record = self
        switch shrinkage(views) {
        case .wait: break
        case .order(let order, let configuration):
            let lacks = arrangement(
                of: configuration, isSettled: true, zones, isOverridden: isOverridden)
            if !awaitsRule(configuration, lacking: lacks, zones) { steps.append(.order(order)) }
        case .claim(let claim): record.shrinking = claim
        }
        record.retireReplaced(views, zones, isOverridden: isOverridden)
        record.forgetGone(views)
        if record != self { steps.append(.record(record)) }
        return steps
    }

    /// To whom a node that leads group 0 hands it over before anything else; nil: it stays.
    ///
    /// Groups in which it has no seat, not yet or not any more, or a quarantined replica, tell it nothing of
    /// what changes there: it would look at them as they had been long ago, and wait for ever. So does one
    /// that is leaving, since it will not hear that it has been removed where the news is lost; but as long as
    /// nobody else has a vote everywhere, it alone sees what is to be done.
    ///
    /// - Parameter ready: nodes whose replicas of group 0 could lead it at once.
    package func successor(
        of node: NodeID, seeing views: [GroupView], ready: [NodeID]
    ) -> NodeID? {
        let isQuarantined = views.contains(where: \.isQuarantined)
        let isSeated =
            !isQuarantined && views.allSatisfy { $0.configuration.seat(of: node) != nil }
        guard !isSeated || member(node)?.role == .leaving else { return nil }
        var others = voters.map(\.node).filter { $0 != node && ready.contains($0) }
        // Another may be quarantined in another group. Each hands it on to the next, so that it comes to one
        // that is in none.
        if isQuarantined { others = others.filter { $0 > node } + others.filter { $0 < node } }
        let votesEverywhere = others.first { other in
            views.allSatisfy { view in
                view.configuration.seat(of: other).map {
                    view.configuration.voters.incoming.contains($0.replica)
                } ?? false
            }
        }
        return isSeated ? votesEverywhere : votesEverywhere ?? others.first
    }

    /// Whether all groups are as they are to be, and nobody is leaving.
    package func isReached(in views: [GroupView]) -> Bool {
        nextSteps(seeing: views).isEmpty && views.allSatisfy(\.isSettled)
    }

    // MARK: Growing

    /// - Parameter replaced: `replacedVoters`.
    private func growth(of view: GroupView, _ zones: [NodeID: ZoneID], replaced: [NodeID: NodeID])
        -> [GroupOrder]
    {
        let configuration = view.configuration
        var seating: [MemberChange] = []
        for member in missing(from: view) {
            let seat = Member(Self.firstSeat(of: member.node), node: member.node)
            seating.append(.setLearner(placed(seat, zones)))
        }
        for learner in configuration.learners {
            guard let seat = configuration.member(learner) else { continue }
            if !isStaying(seat.node) { seating.append(.remove(learner)) }
        }
        if !seating.isEmpty {
            return [GroupOrder(group: view.group, basis: view.index, change: .seat(seating))]
        }
        let unwanted = configuration.members.filter { member($0.node)?.role != .voter }
        return voters.compactMap { voter in
            guard let seat = configuration.seat(of: voter.node),
                configuration.learners.contains(seat.replica)
            else { return nil }
            // It has given its vote to its successor.
            if replaced.contains(where: { $1 == voter.node && view.hasVoter(on: $0) }) {
                return nil
            }
            let candidates =
                configuration.members.filter { $0.node == replaced[voter.node] } + unwanted
            return GroupOrder(
                group: view.group, basis: view.index,
                change: configuration.promoting(
                    placed(seat, zones), inPlaceOf: candidates.map(\.replica)))
        }
    }

    /// The members that still need a replica in the group.
    private func missing(from view: GroupView) -> [ClusterMember] {
        staying.filter {
            (!$0.isStorage || view.group == .system) && view.configuration.seat(of: $0.node) == nil
        }
    }

    func isStaying(_ node: NodeID) -> Bool {
        member(node).map { $0.role != .leaving } ?? false
    }

    // MARK: Shrinking

    private enum Shrinkage {
        /// A group is losing a voter, or this replica is behind.
        case wait
        /// To the group with this configuration.
        case order(GroupOrder, Configuration)
        /// Whose turn it is; nil when no group has a voter too many.
        case claim(Shrinking?)
    }

    /// Group 0 comes last: whoever leaves learns there that it has left.
    private func shrinkage(_ views: [GroupView]) -> Shrinkage {
        if let shrinking, let view = views.first(where: { $0.group == shrinking.group }) {
            if view.index < shrinking.basis || !view.isSettled { return .wait }
            if view.index == shrinking.basis, let voter = voterToRemove(from: view) {
                return .order(
                    GroupOrder(group: view.group, basis: view.index, change: .remove(voter)),
                    view.configuration)
            }
        }
        return .claim(
            views.filter { $0.isSettled && voterToRemove(from: $0) != nil }
                .max { $0.group < $1.group }
                .map { Shrinking(group: $0.group, basis: $0.index) })
    }

    private func voterToRemove(from view: GroupView) -> ReplicaID? {
        view.configuration.voters.incoming.first { voter in
            view.configuration.member(voter).map { !isStaying($0.node) } ?? false
        }
    }

    /// Lists the leaving members that no group has any more as removed.
    ///
    /// A view from before a member joined lacks it too, so every view must have all staying members. A rebuild adds
    /// the successor in the write that marks the member as leaving: a view with the successor is newer than that write,
    /// and no later order gives the member a vote. If no staying member joined after it, a member can still be listed
    /// early. It then keeps its data, and its replicas are removed like those of a leaving member.
    private mutating func forgetGone(_ views: [GroupView]) {
        let gone = members.filter { member in
            member.role == .leaving
                && views.allSatisfy {
                    $0.isSettled && $0.configuration.seat(of: member.node) == nil
                }
        }
        guard !gone.isEmpty, views.allSatisfy({ missing(from: $0).isEmpty }) else { return }
        members.removeAll { member in gone.contains { $0.node == member.node } }
        removed = (removed + gone.map(\.node)).sorted()
    }
}

extension Configuration {
    /// The one that a node has in the group.
    package func seat(of node: NodeID) -> Member? { members.first { $0.node == node } }
}
