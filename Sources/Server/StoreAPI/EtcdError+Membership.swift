import Primitives
import MultiRaft
import WireProtocol

/// Why a change of membership was refused, in etcd's words (`rpctypes`).
extension EtcdError {
    package static let memberURLsInvalid = EtcdError(
        3, "etcdserver: given member URLs are invalid")

    package init(_ refusal: MembershipRefusal) {
        switch refusal {
        // etcd has a code for it, FAILED_PRECONDITION, and answers with UNKNOWN all the same.
        case .notEnoughStarted:
            self.init(
                2, "etcdserver: re-configuration failed due to not enough started members")
        case .unhealthy: self.init(14, "etcdserver: unhealthy cluster", cause: .unhealthyCluster)
        case .addressExists: self.init(9, "etcdserver: Peer URLs already exists")
        case .notFound: self.init(5, "etcdserver: member not found")
        case .notALearner: self.init(9, "etcdserver: can only promote a learner member")
        case .notInStep:
            self.init(
                9,
                "etcdserver: can only promote a learner member which is in sync with leader")
        case .tooManyLearners: self.init(9, "etcdserver: too many learner members in cluster")
        case .tooManyMembers(let limit):
            self = .precondition(
                "the cluster is at its limit of \(limit) members; remove one first")
        case .tooFewZones(let zones, let needed):
            self = .precondition(
                "the voters are in \(Self.zones(zones)), but a write must reach \(needed); "
                    + "require fewer, or add a member in another zone first (spined --zone)")
        case .zonesSilent(let needed):
            self = .precondition(
                "fewer than \(needed) zones have a voter that responds and has caught up, so "
                    + "every write would wait; start the other voters, or let them catch up")
        case .zoneNeeded(let zones, let needed):
            self = .precondition(
                "without this member the voters are in \(Self.zones(zones)), but a write must "
                    + "reach \(needed); add a member in another zone first, or require fewer "
                    + "(spinectl zones require)")
        case .nobodyInZone:
            self = .precondition("no member is in that zone; see spinectl zones")
        case .noZoneRule:
            self = .precondition(
                "no write waits for a zone: there is no rule to override; see spinectl zones")
        case .maintenance(let refusal): self = .precondition(Self.explain(refusal))
        }
    }

    private static func explain(_ refusal: MaintenanceRefusal) -> String {
        switch refusal {
        case .quorumNeeded(let available, let needed):
            "a quorum needs \(needed) of the voters, and this would leave \(available) running, "
                + "caught up and undrained: start, undrain or add a voter first"
        case .zonesNeeded(let available, let needed):
            "a write must reach \(needed) zones, and this would leave voters in \(zones(available)): "
                + "start, undrain or add a voter in another zone first"
        case .lastRelay(let relay, let cut):
            "the link between members \(cut.low) and \(cut.high) is cut, and member \(relay) is the last "
                + "that relays their traffic: repair the link first"
        case .onlyDrainedVoters:
            "all remaining voters are drained: run spinectl member drain --undo on one first"
        case .stillRunning:
            "the member is running: stop it to replace it at the same address, or name a successor "
                + "with --peer-urls or --with"
        case .alreadyBeingReplaced(let successor):
            "member \(successor) is already replacing this member: start it, or remove it to cancel"
        case .isSuccessor:
            "the member is still replacing another: remove it, and replace that one again"
        case .wrongRoles: "only a standby or learner can replace a member, and only a voter"
        case .isStorage: "a storage member cannot become a voter"
        case .onlyReplica(let keyspace):
            "the member has the only replica of keyspace \(keyspace), which cannot move: start the member and another that can take it, or delete the keyspace"
        case .neededReplica(let keyspace):
            "keyspace \(keyspace) would lose its majority, and no other member can take the replica: start or remove its unhealthy members first, or add a storage member"
        case .notCaughtUp(let member): "member \(member) is not running or has not caught up"
        case .autopilotOvertaken: "the member has returned, or an operator has intervened"
        case .tooManyStandbys:
            "the cluster is at its limit of \(Membership.standbysMax) standbys; remove one first"
        }
    }

    private static func zones(_ count: Int) -> String { count == 1 ? "1 zone" : "\(count) zones" }
}

extension EtcdError {
    /// As `timedOut`, while members of too few zones answer. It begins with etcd's words, by which clients
    /// know that the write may be applied yet.
    package static func zonesMissing(needed: Int) -> EtcdError {
        EtcdError(
            timedOut.code,
            "\(timedOut.message): a write must reach \(needed) zones, but members in fewer "
                + "zones respond; see spinectl zones")
    }
}
