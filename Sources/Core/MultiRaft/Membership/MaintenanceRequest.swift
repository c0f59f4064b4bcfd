import Primitives

/// A membership change that etcd's API does not have (docs/operations/membership.md).
package enum MaintenanceRequest: Hashable, Sendable {
    package enum Successor: Hashable, Sendable {
        /// A new member at the old one's addresses. The old one must be stopped.
        case inPlace(NodeID)
        case new(NodeID, addresses: [String])
        /// A standby or another learner.
        case learner(NodeID)
    }

    case drain([NodeID])
    case undrain([NodeID])
    case addStandby(NodeID, addresses: [String])
    case addStorage(NodeID, addresses: [String])
    case replace(NodeID, by: Successor)
    /// A quarantined member asks to be replaced in place by `Membership.rebuiltID(of:)`.
    case rebuild(NodeID)
    /// As `replace`, unless autopilot's conditions have ceased to hold since it decided.
    case autopilotReplace(NodeID, by: NodeID)
    /// nil turns autopilot off.
    case autopilot(deadAfterSeconds: UInt32?)

    /// Whether the decision uses `MembershipHealth.caughtUp`.
    package var needsProgress: Bool {
        switch self {
        case .drain, .rebuild, .replace(_, by: .learner), .autopilotReplace: true
        default: false
        }
    }
}

package enum MaintenanceRefusal: Hashable, Sendable {
    /// Too few voters would remain that are undrained, reachable and caught up.
    case quorumNeeded(available: Int, needed: Int)
    /// Those voters would be in fewer zones than a write must reach.
    case zonesNeeded(available: Int, needed: Int)
    /// No member would report that it is ready.
    case onlyDrainedVoters
    /// No other undrained member reaches both ends of a cut link.
    case lastRelay(NodeID, of: CutLink)
    case stillRunning
    case alreadyBeingReplaced(by: NodeID)
    /// The member is itself replacing a voter, which would otherwise stay for good.
    case isSuccessor
    /// The successor is not a learner, or the member to replace is not a voter.
    case wrongRoles
    case notCaughtUp(NodeID)
    case tooManyStandbys
    case autopilotOvertaken
    /// A storage member cannot vote in the built-in groups.
    case isStorage
    /// The member holds a keyspace's only replica, which cannot be moved.
    case onlyReplica(keyspace: String)
    /// Its replica cannot be moved, and the keyspace's others would have no running majority.
    case neededReplica(keyspace: String)
}
