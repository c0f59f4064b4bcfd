import Consensus
import Primitives
import ReplicatedLog
import StorageEngine

// Damage to disks that says nothing: it is tried on a copy first, and done only where it is permitted
// (`DamageBudget`).
extension World {
    /// Rot, a write that went elsewhere, one that never took place, and sectors that cannot be read,
    /// beneath a log of which everything is synced.
    func damageLog(_ deed: FaultClass) -> Bool {
        let candidates = nodes.filter { node in
            node.seats.contains { !$0.isGivenUp } && !node.isFull
                && (!node.isUp || !node.isLogBusy && node.logQueue.isEmpty)
        }
        guard !candidates.isEmpty else { return false }
        // What a disk has lost of its newest, others remember when they have gone on without it.
        let down = candidates.filter { !$0.isUp }
        let node =
            !down.isEmpty && deedChance.below(2) == 0
            ? deedChance.pick(down) : deedChance.pick(candidates)
        let seed = deedChance.word()
        guard
            let (strike, seats) = strikeNewest(deed, node, seed) ?? strikeAnywhere(deed, node, seed)
        else { return false }
        // What a running process knows, it goes on knowing: that a replica is lost, shows at a start.
        if node.isUp && seats.contains(where: \.isLost) {
            stop(node, keeping: .everything)
            restartLater(node)
        }
        node.isDiskDamaged = true
        strike.hit(node.device)
        trace.note(
            now,
            "node \(node.id): \(deed) in segment \(strike.segment) at sectors "
                + "\(strike.blows.map(\.sector)) damages "
                + "\(seats.map { "\($0.seat.replica): \($0.damaged)\($0.loss.map { ", \($0)" } ?? "")" })"
        )
        for harm in seats {
            let seat = harm.seat
            switch harm.loss {
            case nil:
                seat.ledger.damaged = harm.damaged
                seat.ledger.replacePeers(harm.peers)
            case .known:
                seat.ledger.damaged = harm.damaged
                seat.ledgerBeforeLoss = seat.ledger
                // Now it knows, and must stand aside.
                if seat.mayGoUnnoticed { seat.forgetting = nil }
                budget.lose(seat)
            case .unnoticed(let left, let forgetting):
                reach(.newestWritesLost)
                seat.ledgerBeforeLoss = seat.ledger
                seat.ledger = left
                seat.forgetting = forgetting
                budget.lose(seat)
            }
            seat.isHarmed = true
        }
        return true
    }

    private func strikeAnywhere(
        _ deed: FaultClass, _ node: Node, _ seed: UInt64
    ) -> (strike: LogStrike, seats: [Harm])? {
        var chance = Chance(seed: seed, stream: 11)
        guard let strike = LogStrike(deed, on: node.device, isAway: !node.isUp, chance: &chance),
            let seats = judge(strike, node)
        else { return nil }
        return (strike, seats)
    }

    /// Every other write that is lost is the newest, where some replica forgets something by it: chance alone
    /// hardly ever meets the one batch behind which nothing says that it was there.
    private func strikeNewest(
        _ deed: FaultClass, _ node: Node, _ seed: UInt64
    ) -> (strike: LogStrike, seats: [Harm])? {
        var chance = Chance(seed: seed, stream: 13)
        guard deed == .lostWrite, chance.below(2) == 0,
            let strike = LogStrike(newestOn: node.device, isAway: !node.isUp, chance: &chance),
            let seats = judge(strike, node), seats.contains(where: \.isUnnoticed)
        else { return nil }
        return (strike, seats)
    }

    /// What comes of a strike for one seat.
    private struct Harm {
        enum Loss {
            /// The log itself says that it has forgotten something.
            case known
            /// The log looks as if its end had never been synced.
            case unnoticed(Ledger, Forgetting)
        }

        var seat: Seat
        var damaged: [ClosedRange<LogIndex>]
        /// What a start finds of the records of others: newer ones may be lost.
        var peers: [PeerRecord]
        var loss: Loss?

        var isLost: Bool { loss != nil }
        var isUnnoticed: Bool { if case .unnoticed? = loss { true } else { false } }
    }

    /// What comes of a strike, for each seat of the node; nil when that is more than is permitted.
    ///
    /// A process that has its log open goes on as if nothing had happened, and what it writes next
    /// states all before it as synced. What is lost at the log's end looks torn to a start that comes
    /// first, and is proven to be lost to one that comes later: both must be permitted, and no replica
    /// may be lost only if its process goes on, since nobody could tell whether it will.
    private func judge(_ strike: LogStrike, _ node: Node) -> [Harm]? {
        let trial = node.device.copy()
        strike.hit(trial)
        guard let now = judge(trial, node) else { return nil }
        guard node.isUp, let log = node.log else { return now }
        let later = node.device.copy()
        do throws(LogError) {
            try log.seal(on: later)
        } catch {
            return nil
        }
        strike.hit(later)
        guard let then = judge(later, node),
            zip(now, then).allSatisfy({ $0.isLost || !$1.isLost })
        else { return nil }
        return zip(now, then).map {
            Harm(seat: $0.seat, damaged: $1.damaged, peers: $0.peers, loss: $0.loss)
        }
    }

    /// What a start would find.
    private func judge(_ trial: MemoryLogDevice, _ node: Node) -> [Harm]? {
        let left = trial.copy()
        let found: [GroupID: RecoveredGroup]
        do throws(LogError) {
            let opened = try openLog(trial, node)
            found = opened.groups
            checkDropped(opened.report, from: left, node)
        } catch {
            return nil
        }
        var seats: [Harm] = []
        // What the disk holds for a seat that has not begun was another's: a start drops it.
        for seat in node.seats where !seat.isGivenUp && seat.hasBegun {
            guard let group = found[spec(seat).id] else { return nil }
            // What is remembered of others may be what a disk that was rolled back is found out by.
            let before = seat.ledger
            let left = Ledger(group)
            if hasForgetful(seat.group),
                group.peersAreIncomplete || !before.peers.allSatisfy(group.peers.contains)
            {
                return nil
            }
            if budget.isLost(seat) {
                // What is lost, stays so: more damage must not make it look like new.
                guard group.isUntrusted else { return nil }
            }
            if group.isUntrusted {
                seats.append(
                    Harm(seat: seat, damaged: group.damaged, peers: group.peers, loss: .known))
                continue
            }
            // Who does not know that it has forgotten a peer's start takes what the peer says for the word of
            // an earlier one, and holds it against the peer.
            guard group.peersAreIncomplete || before.remembersNoMore(than: group.peers) else {
                return nil
            }
            if group.hardState.term < before.hardState.term
                || group.lastIndex < before.lastIndex || !before.sameTerms(left)
            {
                // What was lost looks like writes that were never synced: only the peers can tell, and
                // they need not know it all.
                guard group.damaged.isEmpty, let forgetting = forgetsEnd(of: seat, leaving: left)
                else { return nil }
                seats.append(
                    Harm(
                        seat: seat, damaged: [], peers: group.peers,
                        loss: .unnoticed(left, forgetting)))
            } else if group.hardState.vote != before.hardState.vote && !group.voteIsUnknown {
                // Nobody remembers a vote in a term that the disk still has.
                return nil
            } else {
                seats.append(
                    Harm(seat: seat, damaged: group.damaged, peers: group.peers, loss: nil))
            }
        }
        let lost = seats.filter(\.isLost).map(\.seat)
        guard lost.isEmpty || mayLose(lost) else { return nil }
        for harm in seats where !harm.isLost {
            // Found already, and perhaps being mended.
            let news = harm.damaged.filter { range in
                !harm.seat.ledger.damaged.contains {
                    $0.lowerBound <= range.lowerBound && range.upperBound <= $0.upperBound
                }
            }
            guard mayLose(news, of: harm.seat), lost.isEmpty || news.isEmpty else { return nil }
        }
        return seats
    }

    /// Damage beneath a state machine: what reading it finds, what only a comparison with others does, and a
    /// state that is whole and older than it was.
    func damageEngine() -> Bool {
        let seats = nodes.flatMap(\.seats).filter { seat in
            !seat.isGivenUp && !seat.mustRebuild && !budget.isLost(seat) && mayLoseState(of: seat)
        }
        guard !seats.isEmpty else { return false }
        let seat = deedChance.pick(seats)
        guard let records = seat.machine as? RecordMachine else {
            if seat.isRunning { return distrust(seat) }
            // The map is small: it is gone as a whole, and a start finds that out.
            seat.mustRebuild = true
            seat.stateIsAmiss = true
            return true
        }
        var generator = SeededGenerator(seed: deedChance.word())
        let damage = deedChance.pick(MemoryDamage.allCases)
        switch damage {
        case .refusesToOpen, .value, .block, .unreadableBlock, .everything:
            guard records.engine.inject(damage, using: &generator) else { return false }
            seat.engineIsDamaged = true
            seat.stateIsAmiss = true
        case .staleValue, .lostKeys, .lostFlush, .rolledBack:
            guard damageSilently(seat, records, damage, &generator) else { return false }
        }
        return true
    }

    /// While the node is down, as a disk that was away. That its state is wrong, a replica learns as soon as
    /// it starts: how long the comparison takes in truth, and what is read meanwhile, docs/operations/integrity.md says.
    private func damageSilently(
        _ seat: Seat, _ records: RecordMachine, _ damage: MemoryDamage,
        _ generator: inout SeededGenerator
    ) -> Bool {
        // Only a snapshot takes the place of a state that is wrong.
        guard records.makesSnapshots, !seat.isDistrusted,
            let node = nodes.first(where: { $0.seats.contains { $0 === seat } })
        else { return false }
        if node.isUp {
            stop(node, keeping: .everything)
            restartLater(node)
        }
        guard records.engine.inject(damage, using: &generator) else { return false }
        // Who is rolled back to this stop would not know of it.
        node.images.removeAll { image in
            image.seats.contains { $0.engine === records.engine }
        }
        trace.note(now, "node \(node.id) group \(spec(seat).id): \(damage) beneath its state")
        guard damage == .rolledBack else {
            seat.isDistrusted = true
            seat.stateIsAmiss = true
            reach(.stateDistrusted)
            return true
        }
        reach(.stateRolledBack)
        // The log makes it what it was, where it reaches back so far.
        let base = seat.unsynced.compactMap(\.start?.index).max() ?? .zero
        do throws(MachineFailure) {
            let persisted = try seat.machine.persistedIndex()
            if persisted < max(base, seat.ledger.base) { seat.stateIsAmiss = true }
            // Undoing a repair brings back the silent damage that it had removed.
            if let repairedAt = seat.repairedAt, persisted <= repairedAt {
                (seat.isDistrusted, seat.stateIsAmiss) = (true, true)
            }
        } catch {
            seat.stateIsAmiss = true
        }
        return true
    }

    private func distrust(_ seat: Seat) -> Bool {
        guard !seat.isDistrusted,
            let node = nodes.first(where: { $0.seats.contains { $0 === seat } }),
            let place = node.seats.firstIndex(where: { $0 === seat })
        else { return false }
        seat.isDistrusted = true
        seat.stateIsAmiss = true
        reach(.stateDistrusted)
        trace.note(now, "node \(node.id) group \(spec(seat).id): its state is not to be trusted")
        post(.stateDistrusted(seat: place), to: node)
        return true
    }

    /// A volume comes back as it was at an earlier stop.
    func rollBack() -> Bool {
        let candidates = nodes.filter { node in
            !node.images.isEmpty && !node.seats.isEmpty && !node.isFull
        }
        guard !candidates.isEmpty else { return false }
        let node = deedChance.pick(candidates)
        let image = deedChance.pick(node.images)
        let seats = node.seats.filter { !$0.isGivenUp }
        guard image.seats.count == seats.count, !seats.isEmpty,
            zip(image.seats, seats).allSatisfy({ $0.replica == $1.replica }),
            seats.allSatisfy({
                !$0.mustRebuild
                    && isFoundOut($0, .rolledBack(to: image.incarnation), leaving: $0.ledger)
            }),
            mayLose(seats)
        else { return false }
        stop(node, keeping: .everything)
        trace.note(now, "node \(node.id) rolls back to incarnation \(image.incarnation)")
        node.device = image.device.copy()
        node.isDiskDamaged = true
        node.incarnationRolledBack = max(node.incarnationRolledBack, node.incarnation)
        node.incarnation = image.incarnation
        node.starts = image.starts
        node.images = []
        for (old, seat) in zip(image.seats, seats) {
            seat.ledgerBeforeLoss = seat.ledger
            seat.forgetting = .rolledBack(to: image.incarnation)
            seat.ledger = old.ledger
            seat.installed = old.installed
            seat.hasBegun = old.hasBegun
            if old.isDistrusted { (seat.isDistrusted, seat.stateIsAmiss) = (true, true) }
            seat.unsynced = []
            (seat.machine as? RegisterMachine)?.image = old.registers ?? RegisterState()
            if let engine = old.engine { (seat.machine as? RecordMachine)?.image = engine }
            budget.lose(seat)
            seat.isHarmed = true
        }
        restartLater(node)
        return true
    }

    /// What a later deed may bring back.
    func takeImage(_ node: Node) {
        guard profile.enables(.rollback), deedChance.below(3) == 0 else { return }
        let seats = node.seats.filter { !$0.isGivenUp }
        guard !seats.contains(where: { $0.mustRebuild || budget.isLost($0) || $0.isHarmed }) else {
            return
        }
        node.images.append(
            DiskImage(
                device: node.device.copy(), incarnation: node.incarnation, starts: node.starts,
                seats: seats.map { seat in
                    DiskImage.SeatImage(
                        replica: seat.replica,
                        registers: (seat.machine as? RegisterMachine)?.image,
                        engine: (seat.machine as? RecordMachine)?.image, ledger: seat.ledger,
                        installed: seat.installed, hasBegun: seat.hasBegun,
                        isDistrusted: seat.isDistrusted)
                }))
        if node.images.count > 3 { node.images.removeFirst() }
    }

    /// A volume comes back empty. The operator knows, and gives the node new seats.
    func wipe() -> Bool {
        let candidates = nodes.filter { node in
            node.seats.contains { !$0.isGivenUp } && !node.isFull
                && mayLose(node.seats.filter { !$0.isGivenUp })
        }
        guard !candidates.isEmpty else { return false }
        let node = deedChance.pick(candidates)
        stop(node, keeping: .everything)
        trace.note(now, "node \(node.id) is wiped")
        node.hasLog = false
        node.device = MemoryLogDevice()
        node.isDiskDamaged = false
        node.images = []
        for seat in node.seats where !seat.isGivenUp {
            budget.lose(seat)
            seat.isGivenUp = true
        }
        restartLater(node)
        return true
    }
}
