import Consensus
import Primitives

/// One replica that starts, whose peers are the test.
struct StartingReplica {
    let settings = RaftSettings(heartbeatTicks: 2)
    var raft: RaftGroup
    /// Everything that it has said.
    var sent: [RaftMessage] = []
    var quarantined: QuarantineReason?

    /// - Parameter configurations: of a log whose every entry has term 1, ascending by index.
    init(
        _ replica: UInt64, _ configurations: [(index: UInt64, Configuration)],
        lastIndex: UInt64, committed: UInt64
    ) throws {
        var restored = RestoredState(
            hardState: HardState(term: Term(1), vote: nil, commitIndex: LogIndex(committed)),
            configurations: configurations.map {
                ConfigurationEntry(index: LogIndex($0.index), configuration: $0.1)
            },
            log: LogSummary(
                firstIndex: LogIndex(1), lastIndex: LogIndex(lastIndex), termBeforeFirst: .zero,
                termRuns: lastIndex == 0
                    ? [] : [TermRun(firstIndex: LogIndex(1), term: Term(1))],
                lastTimestamp: HybridTimestamp(microseconds: 1, logical: 0)),
            appliedIndex: .zero, incarnation: 7)
        restored.starts = [70, 60]
        raft = try RaftGroup(
            group: .defaultKeyspace, replica: ReplicaID(replica), settings: settings,
            restored: restored, seed: 1)
        take(raft.started())
    }

    private mutating func take(_ effects: Effects) {
        sent += effects.messages
        if let reason = effects.quarantined { quarantined = reason }
        if let work = effects.append {
            sent += work.messagesAfterDurable
            take(raft.appended(work.ticket))
        }
    }

    mutating func tick(times: Int) {
        for _ in 0..<times { take(raft.ticked()) }
    }

    mutating func hears(_ kind: RaftMessage.Kind, from peer: UInt64, term: UInt64 = 1) {
        take(
            raft.received(
                RaftMessage(
                    group: .defaultKeyspace, from: ReplicaID(peer), to: raft.replica,
                    term: Term(term), kind: kind)))
    }

    mutating func hears(_ verdict: RegistrationVerdict, from peer: UInt64) {
        hears(.registrationAnswer(incarnation: 7, start: 70, verdict), from: peer)
    }

    /// Whom it has told of its start.
    var asked: [UInt64] {
        var peers: [UInt64] = []
        for message in sent {
            guard case .registration = message.kind else { continue }
            if !peers.contains(message.to.rawValue) { peers.append(message.to.rawValue) }
        }
        return peers.sorted()
    }

    var hasVoted: Bool {
        sent.contains {
            if case .voteResponse(granted: true) = $0.kind { true } else { false }
        }
    }
}

func voters(_ ids: UInt64..., learners: [UInt64] = []) -> Configuration {
    Configuration(voters: ids.map(ReplicaID.init), learners: learners.map(ReplicaID.init))
}

/// What a peer knows: a configuration in force at a committed entry, and others behind it.
func known(
    asOf index: UInt64, term: UInt64 = 1, _ settled: (index: UInt64, Configuration),
    _ unsettled: (index: UInt64, Configuration)...
) -> KnownConfigurations {
    func entry(_ pair: (index: UInt64, Configuration)) -> ConfigurationEntry {
        ConfigurationEntry(index: LogIndex(pair.index), configuration: pair.1)
    }
    return KnownConfigurations(
        asOf: CommittedPlace(index: LogIndex(index), term: Term(term)), settled: entry(settled),
        unsettled: unsettled.map(entry))
}
