import Primitives

/// What a replica knows of who belongs to its group. Answers to a start carry it: the one that starts
/// may have been away while others came and went.
package struct KnownConfigurations: Hashable, Sendable {
    /// Behind the settled one; of more, the last ones are told.
    package static let unsettledMax = RaftGroup.uncommittedConfigurationsMax

    /// The last committed entry up to which all configurations are known.
    package var asOf: CommittedPlace
    /// In force there.
    package var settled: ConfigurationEntry
    /// Those behind it in the log, ascending: committed or not, each may be in force by now.
    package var unsettled: [ConfigurationEntry]

    package init(
        asOf: CommittedPlace, settled: ConfigurationEntry, unsettled: [ConfigurationEntry]
    ) {
        self.asOf = asOf
        self.settled = settled
        self.unsettled = unsettled
    }

    package var members: [Member] { ([settled] + unsettled).flatMap(\.configuration.members) }
}

extension RaftGroup {
    var knownConfigurations: KnownConfigurations {
        let index = placeOfKnownConfiguration(atMost: commitIndex)
        guard let term = log.term(at: index) else {
            preconditionFailure("entry \(index) of \(firstIndex)...\(lastIndex) has no term")
        }
        let behind = configurations.filter { $0.index > index }
        return KnownConfigurations(
            asOf: CommittedPlace(index: index, term: term), settled: configurationEntry(at: index),
            unsettled: behind.suffix(KnownConfigurations.unsettledMax))
    }
}

/// Whom a starting replica asks, and whose word is enough for it to be trusted.
///
/// Its own log and each answer tell of configurations, and all voters that any of them names are asked:
/// who remembers what the replica has forgotten votes somewhere between the configuration that its
/// disk has come to and the one in force. By induction one leads to the next: a change of voters is
/// committed by a majority of the former ones (or of all but one more or fewer, thesis §4.1), so that
/// among those who answer there is one who tells of it. Two replicas that become three are the
/// exception: the one that starts and the new one may have decided alone.
///
/// An answer by itself proves little, so a replica is trusted only when
///
/// - all whom it has heard of have answered; or an election timeout has passed since it last heard of
///   somebody new, so that everyone who lives and can be reached has had a chance; and
/// - those who answered are, with itself, a majority under *one* of the configurations that may be in
///   force: the one at the last place that anybody knows to be committed, and those behind it in any
///   log.
///
/// Why one of them is enough: it is what Raft itself asks for. A candidate needs a majority of the
/// configuration in force in its own log, which is among these (one that lacks what is committed could
/// not win). So wherever whole replicas could elect a leader, each of them is trusted. To ask for
/// majorities of several would stop groups for ever: after a loss of power everywhere, nobody need
/// know that a configuration is committed, and the voters of the one before it may be gone; one that
/// was never committed may name voters that never came.
///
/// What it guarantees: whoever has forgotten a start stays out if one answers that remembers it. So
/// nothing has to be reached in time where, under each configuration that may be in force, every
/// majority with this replica has another member that remembers.
///
/// Invariants:
/// 1. `mayBeInForce` has none twice, and one before `settledThrough` at most: the one in force there.
/// 2. `voters` ascend, each once, and never become fewer. They are those of the configurations in the
///    logs of members, and those who wanted a promise.
struct ConfigurationsHeard: Hashable, Sendable {
    struct Voters: Hashable, Sendable {
        let index: LogIndex
        let voters: JointConfiguration
    }

    /// Up to here somebody knows what is committed: what stood before it is history.
    private(set) var settledThrough = LogIndex.zero
    private(set) var mayBeInForce: [Voters] = []
    private(set) var voters: [ReplicaID] = []

    mutating func hear(_ known: KnownConfigurations) {
        let place = known.asOf.index
        if place > settledThrough {
            settledThrough = place
            mayBeInForce.removeAll { $0.index <= place }
        }
        // At index zero stands a founder's configuration or a joiner's address book: both may be right.
        if place == settledThrough { add(known.settled) }
        for entry in known.unsettled where entry.index > settledThrough { add(entry) }
        for entry in [known.settled] + known.unsettled {
            for voter in entry.configuration.voters.incoming { hear(of: voter) }
            for voter in entry.configuration.voters.outgoing { hear(of: voter) }
        }
    }

    mutating func hear(of voter: ReplicaID) {
        let place = voters.firstIndex { $0 >= voter } ?? voters.count
        if place == voters.count || voters[place] != voter { voters.insert(voter, at: place) }
    }

    private mutating func add(_ entry: ConfigurationEntry) {
        let voters = Voters(index: entry.index, voters: entry.configuration.voters)
        if !mayBeInForce.contains(voters) { mayBeInForce.append(voters) }
    }

    var isConsistent: Bool {
        Set(mayBeInForce).count == mayBeInForce.count && voters == Configuration.ascending(voters)
            && mayBeInForce.count { $0.index < settledThrough } <= 1
    }

    /// - Parameter hasAnswered: of the replica that starts: true.
    func hasMajority(_ hasAnswered: (ReplicaID) -> Bool) -> Bool {
        mayBeInForce.contains { $0.voters.outcome { hasAnswered($0) ? true : nil } == .won }
    }
}
