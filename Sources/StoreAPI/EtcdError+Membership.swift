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
        case .unhealthy: self.init(14, "etcdserver: unhealthy cluster")
        case .addressExists: self.init(9, "etcdserver: Peer URLs already exists")
        case .notFound: self.init(5, "etcdserver: member not found")
        case .notALearner: self.init(9, "etcdserver: can only promote a learner member")
        case .notInStep:
            self.init(
                9,
                "etcdserver: can only promote a learner member which is in sync with leader")
        case .tooManyLearners: self.init(9, "etcdserver: too many learner members in cluster")
        case .tooManyMembers(let limit):
            self = .precondition("the cluster has \(limit) members, and may not have more")
        case .tooFewZones(let zones, let needed):
            self = .precondition(
                "the voters stand in \(Self.zones(zones)), and a write is to be in \(needed): ask for "
                    + "fewer, or add a member in another zone first (spined --zone)")
        case .zonesSilent(let needed):
            self = .precondition(
                "voters of fewer than \(needed) zones answer and have caught up: every write would wait. "
                    + "Start the others first, or let them catch up")
        case .zoneNeeded(let zones, let needed):
            self = .precondition(
                "without this member the voters stand in \(Self.zones(zones)), and a write is to be in "
                    + "\(needed): add a member in another zone first, or ask for fewer (spinectl zones "
                    + "require)")
        case .nobodyInZone:
            self = .precondition("no member stands in that zone; see spinectl zones")
        case .noZoneRule:
            self = .precondition(
                "no write waits for a zone: there is no rule to override; see spinectl zones")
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
            "\(timedOut.message): a write waits until it is in \(needed) zones, and members of fewer "
                + "answer; see spinectl zones")
    }
}
