import Primitives

/// A replica's own start, and who knows of it.
struct OwnStart: Sendable {
    var registration: Registration
    /// Of the peers, those that remember this start durably.
    var answered: [ReplicaID] = []
    /// Of the others, those that know no member of this name.
    var strangers: [ReplicaID] = []
    /// The last committed entry behind which a peer has found this replica named.
    var namedBehind: LogIndex?
    /// From this replica's own log, and from the answers.
    var heard = ConfigurationsHeard()
    /// The tick at which it last heard of somebody new.
    var heardOfNewAt: UInt64 = 0
    /// The tick at which it was last told.
    var toldAt: UInt64 = 0
    /// Whether the peers had another record of this replica's own on disk.
    let wasQuarantined: Bool
}

// The replica that has started: thesis §3.8 asks that a server restart from all that it had
// persisted; here the peers check that it does (why and how far: `Registration`).
extension RaftGroup {
    mutating func beginRegistration() {
        switch standing {
        case .quarantined:
            effects.quarantined = ownStart.wasQuarantined ? .quarantinedBefore : .untrustedLog
            announceQuarantine()
        case .registering:
            register()
            concludeRegistration()
        case .trusted: break
        }
    }

    mutating func registrationTicked() {
        guard settings.registersStarts || standing == .quarantined else { return }
        let interval =
            standing == .registering ? settings.heartbeatTicks : settings.electionTimeoutTicks
        if ticks >= ownStart.toldAt + UInt64(interval) {
            if standing == .quarantined { announceQuarantine() } else { register() }
        }
        concludeRegistration()
    }

    private mutating func register() {
        ownStart.toldAt = ticks
        hearOwnLog()
        if let leader { hear { $0.hear(of: leader) } }
        // A stranger that learns of this replica leads it, or asks for its vote.
        for peer in peersToAsk where peer == leader || !ownStart.strangers.contains(peer) {
            introduce(to: peer)
        }
        if !isNamed {
            for peer in ownStart.answered {
                sendNow(.registration(ownStart.registration), to: peer)
            }
        }
    }

    private var peersToAsk: [ReplicaID] { ownStart.heard.voters.filter { $0 != replica } }

    private mutating func hear(_ news: (inout ConfigurationsHeard) -> Void) {
        let known = ownStart.heard.voters.count
        news(&ownStart.heard)
        if ownStart.heard.voters.count > known { ownStart.heardOfNewAt = ticks }
    }

    private mutating func hearOwnLog() {
        let own = knownConfigurations
        hear { $0.hear(own) }
    }

    /// A peer tells what it knows of the group: whoever is new in it is asked at once.
    private mutating func receivedKnown(_ known: KnownConfigurations) {
        guard standing == .registering else { return }
        let asked = ownStart.heard.voters
        hear { $0.hear(known) }
        effects.membersHeardOf += known.members.filter {
            $0.replica != replica && configuration.member($0.replica) == nil
        }
        for peer in peersToAsk where !asked.contains(peer) { introduce(to: peer) }
    }

    /// The word of a replica that may have forgotten what it knew counts for nothing.
    mutating func disregardAnswer(of peer: ReplicaID) {
        ownStart.answered.removeAll { $0 == peer }
        ownStart.strangers.removeAll { $0 == peer }
    }

    /// Whether all who know no such member are known to be behind a configuration that names it.
    var isNamed: Bool {
        guard let absence = ownStart.registration.absence else { return true }
        return ownStart.namedBehind.map { $0 >= absence.index } ?? false
            || names(replica, behind: absence)
    }

    private mutating func receivedAbsence(_ place: CommittedPlace, from peer: ReplicaID) {
        let known = min(place.index, commitIndex)
        let wasMember = configurations.contains {
            $0.index > .zero && $0.index <= known && $0.configuration.member(replica) != nil
        }
        if wasMember {
            quarantine(.removed(asOf: place, by: peer))
            return
        }
        // Late: it has been named since, or its leader knows it.
        guard standing == .registering else { return }
        if !ownStart.strangers.contains(peer) { ownStart.strangers.append(peer) }
        if ownStart.registration.absence.map({ $0.index < place.index }) ?? true {
            ownStart.registration.absence = place
        }
        concludeRegistration()
    }

    /// What this replica promises counts with a peer only once that remembers this start.
    func isHeard(by peer: ReplicaID) -> Bool {
        standing == .trusted
            && (!settings.registersStarts || ownStart.answered.contains(peer))
    }

    /// Instead of a promise that the peer could not place.
    mutating func introduce(to peer: ReplicaID) {
        // One that has answered only has to wait until this replica is trusted.
        guard standing != .quarantined, !ownStart.answered.contains(peer) else { return }
        // Who wants its promise may belong to a configuration of which this replica has not heard.
        if standing == .registering { hear { $0.hear(of: peer) } }
        sendNow(.registration(ownStart.registration), to: peer)
    }

    mutating func receivedVerdict(
        _ verdict: RegistrationVerdict, on incarnation: UInt64, start: UInt64, from peer: ReplicaID
    ) {
        if verdict == .forgotten {
            ownStart.answered.removeAll { $0 == peer }
            introduce(to: peer)
            return
        }
        let own = ownStart.registration
        // An answer to an earlier start.
        guard own.incarnation == incarnation, own.start == start else { return }
        switch verdict {
        case .forgotten: break
        case .registered(let behind, let known):
            if let behind { ownStart.namedBehind = max(ownStart.namedBehind ?? .zero, behind) }
            receivedKnown(known)
        case .stranger(let known):
            receivedKnown(known)
            receivedAbsence(known.asOf, from: peer)
            return
        case .startedTwice:
            quarantine(.startedTwice(of: peer))
            return
        case .quarantined(let record):
            guard record.replica == replica else { return }
            #if PlantedBugs
                if PlantedBug.active == .rolledBackDiskVotes { break }
            #endif
            if proves(record) {
                quarantine(.behindRecord(of: peer, record))
                return
            }
        // A late copy of the registration met what this very start has done since.
        }
        if !ownStart.answered.contains(peer) { ownStart.answered.append(peer) }
        concludeRegistration()
    }

    /// Whether this replica has forgotten what the record remembers: what it had done in earlier
    /// starts it must have had when this one began, and what in this one it must have now.
    func proves(_ record: PeerRecord) -> Bool {
        let own = ownStart.registration
        // A record of no start is of what a replica said before anybody remembered one: since it
        // became a member, perhaps in this very start.
        if record.incarnation != own.incarnation && record.incarnation != 0 {
            return record.incarnation > own.incarnation || own.isBehind(record)
        }
        let now = Registration(
            incarnation: own.incarnation, start: own.start, term: term,
            lastIndex: log.durableIndex, lastTerm: log.term(at: log.durableIndex) ?? .zero)
        return now.isBehind(record)
    }

    /// The vote as the next start is to find it.
    ///
    /// Who still registers may have forgotten that it voted in the term that it enters now. Its peers find
    /// that out as long as it says the term and the log with which it started; a crash before they answer
    /// makes it say what it has since been told. So the vote of such a term counts as given away.
    var voteToWrite: ReplicaID? { vote ?? (standing == .registering ? replica : nil) }

    /// Trusted as soon as enough have answered (`ConfigurationsHeard` says why these), and not as long as
    /// it may be a member no more.
    mutating func concludeRegistration() {
        guard standing == .registering else { return }
        hearOwnLog()
        guard isNamed else { return }
        func hasAnswered(_ voter: ReplicaID) -> Bool {
            voter == replica || ownStart.answered.contains(voter)
                || ownStart.strangers.contains(voter)
        }
        let hasWaited =
            ticks >= ownStart.heardOfNewAt + UInt64(settings.electionTimeoutTicks)
        guard ownStart.heard.hasMajority(hasAnswered),
            hasWaited || peersToAsk.allSatisfy(hasAnswered)
        else { return }
        standing = .trusted
        // The configuration of its own that names it may be replaced yet.
        if let absence = ownStart.registration.absence { ownStart.namedBehind = absence.index }
    }

    /// For good: over restarts by this replica's own record and by those of its peers.
    mutating func quarantine(_ reason: QuarantineReason) {
        guard standing != .quarantined else { return }
        becomeFollower(term: term, leader: nil)
        standing = .quarantined
        effects.quarantined = reason
        work.peers.append(
            PeerRecord(
                replica: replica, incarnation: PeerRecord.quarantined, lastIndex: .zero,
                lastTerm: .zero))
        announceQuarantine()
    }

    private mutating func announceQuarantine() {
        ownStart.toldAt = ticks
        var notice = ownStart.registration
        notice.isQuarantined = true
        // Those that its own log does not name any more, or not yet, count on it, too.
        for peer in Configuration.ascending(configuration.replicas + ownStart.heard.voters)
        where peer != replica {
            sendNow(.registration(notice), to: peer)
        }
    }
}

extension RaftMessage.Kind {
    /// Whether somebody elects, commits or reads on the sender's word.
    var isPromise: Bool {
        switch self {
        case .voteResponse(granted: true), .preVoteResponse(granted: true),
            .appendResponse(.accepted):
            return true
        default: return false
        }
    }
}
