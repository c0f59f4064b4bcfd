import Consensus
import Logging
import MultiRaft
import Primitives
import RecordModel
import RecordStore
import StorageEngine
import Synchronization
import Threading

/// What this node does about its own state when that is damaged, or contradicts the others'
/// (docs/operations/integrity.md): it says so, shows nothing of it, and takes it anew from another member. Where it
/// cannot, it stops. Any thread that may wait for the disk.
///
/// Invariants:
/// 1. What cannot be read is refused, and the rest is served, until another member has said since that its
///    own state is sound: members that meet the same damage must not all give up theirs.
/// 2. What is found wrong with a state is held against that one only (`RecordStore.generation`).
/// 3. `mark` names a group if and only if another state is to take its state's place, but for crashes in
///    between: at worst a state is taken once more. A replica that has only missed a restore's rows is not marked:
///    after a restart it meets the same log entry again.
final class StateGuard: Sendable {
    /// From when damage is found until the state is given up for it, so that the others can answer.
    private static let damagePause: UInt64 = 3_000_000_000
    /// Between two warnings that a damaged engine cannot be given up.
    private static let warningInterval: UInt64 = 10_000_000_000

    private struct Damage: Sendable {
        var generation: UInt64 = 0
        var what: String
        /// Nanoseconds of CLOCK_MONOTONIC.
        var foundAt: UInt64
        var seenAt: UInt64
    }

    private struct State: Sendable {
        /// Of rows, and not given up yet.
        var damage: [GroupID: Damage] = [:]
        /// Of the engine's files.
        var engineDamage: Damage?
        var warnedAt: UInt64 = 0
        /// Groups that a member contradicts, while it is not decided who is wrong.
        var doubted: Set<GroupID> = []
        var quarantined: Set<GroupID> = []
        /// Those of them whose entries are to go, and of which `takeUnneeded` has not told.
        var unneeded: [GroupID] = []
        /// The generation of each state that has missed the rows of a restore. An entry outlives its state.
        var missedRows: [GroupID: UInt64] = [:]
    }

    private let stores: KeyspaceRegistry
    private let directory: DataDirectory
    private let consensus: Mailbox<NodeEvent>
    private let roster: PeerRoster
    private let own: NodeID
    private let metrics: NodeMetrics
    let logger: Logger
    private let untrusted: @Sendable (GroupID) -> Void
    private let fatal: @Sendable (String) -> Void
    private let state = Mutex(State())
    /// As it is on disk, like `disputed`; held while it is written.
    private let mark: Mutex<RebuildMark>
    private let disputed: Mutex<[GroupID: Dispute]>

    /// - Parameters:
    ///   - mark: as the start has found it.
    ///   - disputes: likewise.
    ///   - untrusted: called on any thread, and must not block, when a group's state is not to be shown any more.
    init(
        stores: KeyspaceRegistry, directory: DataDirectory, mark: RebuildMark,
        disputes: [GroupID: Dispute],
        consensus: Mailbox<NodeEvent>, roster: PeerRoster, own: NodeID, metrics: NodeMetrics,
        logger: Logger, untrusted: @escaping @Sendable (GroupID) -> Void = { _ in },
        fatal: @escaping @Sendable (String) -> Void
    ) {
        self.stores = stores
        self.directory = directory
        self.mark = Mutex(mark)
        disputed = Mutex(disputes)
        self.consensus = consensus
        self.roster = roster
        self.own = own
        self.metrics = metrics
        self.logger = logger
        self.untrusted = untrusted
        self.fatal = fatal
    }

    /// The worst of all groups.
    var trust: StateTrust {
        let all: [StateTrust] = stores.values.map { condition(of: $0).trust }
        let isDamaged = state.withLock { !$0.damage.isEmpty || $0.engineDamage != nil }
        return all.contains(.distrusted) || isDamaged
            ? .distrusted : all.contains(.disputed) ? .disputed : .trusted
    }

    /// For alarms and metrics. A replica that has missed the rows of a restore serves nothing, but is not damaged.
    func condition(of store: RecordStore) -> (trust: StateTrust, lacksRestoredRows: Bool) {
        // In this order, so that neither the start nor the end of the wait looks like damage.
        let generation = store.generation
        let trust = store.trust
        guard trust == .distrusted else { return (trust, false) }
        let lacksRows: Bool = state.withLock { state in
            guard !state.quarantined.contains(store.group) else { return false }
            return state.missedRows[store.group] == generation
        }
        return lacksRows ? (.trusted, true) : (.distrusted, false)
    }

    var replicasLackingRestoredRows: Int {
        stores.values.count { condition(of: $0).lacksRestoredRows }
    }

    /// Learners may have nothing yet.
    var hasOtherVoters: Bool {
        roster.current.membership.voters.contains { $0.node != own }
    }

    /// Who has entries of the log to give, perhaps.
    var hasOtherMembers: Bool {
        roster.current.membership.members.contains { $0.node != own }
    }

    // MARK: What cannot be read

    /// The state could not be read or written.
    ///
    /// - Parameters:
    ///   - generation: of the state that was read; nil: the one that is there.
    /// - Returns: true when the node goes on without it, and takes the state from another member as soon as
    ///   one is known to have it. Otherwise the node ends.
    func failed(
        _ error: RecordStoreError, in group: GroupID, of generation: UInt64? = nil, _ what: String
    ) -> Bool {
        switch error {
        case .distrusted: return true
        case .rowsNotIngested:
            missedRows(of: group, "\(error)")
            return true
        case _ where error.isDamageToShard:
            found(group, generation, "\(what): \(error)")
            return true
        case .storage(.corruption):
            foundInEngine("group \(group): \(what): \(error)")
            return true
        default:
            fatal("group \(group): \(what): \(error)")
            return false
        }
    }

    private func found(_ group: GroupID, _ generation: UInt64?, _ what: String) {
        guard let store = stores[group], store.trust != .distrusted,
            generation ?? store.generation == store.generation
        else { return }
        let isNews = state.withLock { state in
            let now = monotonicNanoseconds()
            guard state.damage[group] == nil else {
                state.damage[group]?.seenAt = now
                return false
            }
            state.damage[group] = Damage(
                generation: store.generation, what: what, foundAt: now, seenAt: now)
            return true
        }
        if isNews { tellOfDamage("group \(group): \(what)") }
    }

    /// A group snapshot would stand beside the damage, and the next merging of tables would meet it: the
    /// next start begins a new engine.
    func foundInEngine(_ what: String) {
        let isNews = state.withLock { state in
            let now = monotonicNanoseconds()
            guard state.engineDamage == nil else {
                state.engineDamage?.seenAt = now
                return false
            }
            state.engineDamage = Damage(what: what, foundAt: now, seenAt: now)
            return true
        }
        if isNews { tellOfDamage(what) }
    }

    /// For threads that work on the whole engine. A plain exit would start again on the same damaged files.
    ///
    /// - Returns: false if the error is not damage to the engine's files, and so is the caller's to handle.
    func takesOver(_ error: any Error, _ what: String) -> Bool {
        switch error {
        case StorageError.corruption, RecordStoreError.storage(.corruption):
            foundInEngine("\(what): \(error)")
            return true
        default: return false
        }
    }

    private func tellOfDamage(_ what: String) {
        metrics.damageFound.add(1)
        logger.critical(
            """
            part of this member's state is damaged: reads of that part fail until it is \
            rebuilt from another member; check the disk
            """,
            metadata: ["why": "\(what)"])
    }

    /// Whether something of the group is known to be damaged here.
    func isDamaged(_ group: GroupID) -> Bool {
        state.withLock { $0.damage[group] != nil || $0.engineDamage != nil }
    }

    /// Every row of the group has been read since then, and none was damaged: what was has been replaced or
    /// removed.
    func hasReadAll(of group: GroupID, since start: UInt64) {
        state.withLock { state in
            if let found = state.damage[group], found.seenAt < start { state.damage[group] = nil }
        }
    }

    /// The same of the engine's files.
    func hasReadAllTables(since start: UInt64) {
        state.withLock { state in
            if let found = state.engineDamage, found.seenAt < start { state.engineDamage = nil }
        }
    }

    /// To be called every second.
    ///
    /// - Parameter mayGiveUp: whether another member has said since then that its state of the group is
    ///   sound, and it is this one's turn.
    func reconsider(mayGiveUp: (GroupID, _ since: UInt64) -> Bool) {
        let now = monotonicNanoseconds()
        let (damage, engineDamage) = state.withLock { ($0.damage, $0.engineDamage) }
        if let engineDamage, engineDamage.foundAt + Self.damagePause <= now {
            let needed = stores.values.filter { !mayGiveUp($0.group, engineDamage.foundAt) }
            if needed.isEmpty { return giveUpEngine(engineDamage.what) }
            warn(ofWaitingFor: needed.map(\.keyspace), since: engineDamage.foundAt, now: now)
        }
        for (group, found) in damage
        where found.foundAt + Self.damagePause <= now && stores[group]?.trust == .trusted
            && mayGiveUp(group, found.foundAt)
        {
            distrust(group, of: found.generation, found.what)
        }
        // An installation that ended as it was distrusted may have had the last word.
        for (group, store) in stores where store.trust == .distrusted {
            tellConsensus(group, store)
        }
    }

    private func warn(ofWaitingFor keyspaces: [KeyspaceID], since: UInt64, now: UInt64) {
        let isDue = state.withLock { state in
            guard max(state.warnedAt, since) + Self.warningInterval <= now else { return false }
            state.warnedAt = now
            return true
        }
        guard isDue else { return }
        logger.warning(
            "cannot rebuild the damaged state yet: no other member has an intact copy, or another member is rebuilding first",
            metadata: ["keyspaces": "\(keyspaces.map(\.name).sorted().joined(separator: ","))"])
    }

    private func giveUpEngine(_ what: String) {
        do throws(ConfigurationError) {
            try mark.withLock { mark throws(ConfigurationError) in
                mark.isEverything = true
                try mark.write(in: directory.path)
            }
            fatal("\(what). Restart the node to rebuild its state from the other members")
        } catch {
            fatal("\(what). Failed to mark the state for a rebuild at the next start: \(error)")
        }
    }

    // MARK: What is wrong

    /// On the group's apply thread, so no snapshot is installed meanwhile.
    private func missedRows(of group: GroupID, _ why: String) {
        guard let store = stores[group], store.trust != .distrusted else { return }
        // No exit: after a restart, the member list may not have been replayed yet.
        if !hasOtherMembers {
            logger.error("group \(group): \(why), and no other member is known to have them")
        }
        let generation = store.generation
        state.withLock { $0.missedRows[group] = generation }
        guard store.setTrust(.distrusted, of: generation) else { return }
        untrusted(group)
        forgetDispute(group)
        logger.warning(
            "\(why): it serves no reads until it has copied them from another member",
            metadata: ["keyspace": "\(store.keyspace)"])
        requestSnapshot(group, store)
    }

    /// The group's state is wrong here: another member's takes its place.
    func distrust(_ group: GroupID, of generation: UInt64? = nil, _ why: String) {
        guard let store = stores[group], store.trust != .distrusted,
            generation ?? store.generation == store.generation
        else { return }
        guard hasOtherVoters else {
            return fatal("group \(group): \(why). No other member has this state")
        }
        // Several may have met it.
        guard store.setTrust(.distrusted, of: generation) else { return }
        untrusted(group)
        state.withLock { $0.damage[group] = nil }
        forgetDispute(group)
        metrics.rebuilds.add(1)
        logger.critical(
            "this member's state is corrupt: it serves no reads until it is rebuilt from another member",
            metadata: ["group": "\(group)", "why": "\(why)"])
        do throws(ConfigurationError) {
            try mark.withLock { mark throws(ConfigurationError) in
                // A small one may have been replaced by now.
                guard store.trust == .distrusted else { return }
                mark.groups.insert(group)
                try mark.write(in: directory.path)
            }
        } catch {
            // A start that does not know finds it out again.
            logger.error("\(error)")
        }
        requestSnapshot(group, store)
    }

    private func requestSnapshot(_ group: GroupID, _ store: RecordStore) {
        tellConsensus(group, store)
        consensus.postRegardless(
            .tell { multi in
                // Clients' reads and the ends of leases are better decided where there is a state.
                _ = multi.transfer(group, to: nil)
            })
    }

    private func tellConsensus(_ group: GroupID, _ store: RecordStore) {
        consensus.postRegardless(
            .tell { multi in
                guard store.trust == .distrusted,
                    multi.group(group)?.standing != .quarantined
                else { return }
                multi.stateDistrusted(group)
            })
    }

    /// This node's replica of the group takes no part any more: nothing brings its state on, and nobody is shown
    /// it. Waits for no disk.
    func quarantined(_ group: GroupID) {
        // First: the log lets go of what would still be applied.
        stores[group]?.setTrust(.distrusted)
        untrusted(group)
        _ = state.withLock { $0.quarantined.insert(group) }
    }

    /// The group's replica is about to be erased.
    func closed(_ group: GroupID) {
        stores[group]?.setTrust(.distrusted)
        untrusted(group)
    }

    /// It has been erased.
    func forget(_ group: GroupID) {
        state.withLock { state in
            state.damage[group] = nil
            state.missedRows[group] = nil
            state.doubted.remove(group)
            state.quarantined.remove(group)
            state.unneeded.removeAll { $0 == group }
        }
        forgetDispute(group)
        _ = unmark(group) { true }
    }

    /// The log is longer than it is to be, and these groups have entries in its oldest segments. Those of the
    /// quarantined go, and no sooner: where the other members are lost, nobody else has them.
    func logIsTooLong(for groups: [GroupID]) {
        state.withLock { state in
            let quarantined = state.quarantined
            state.unneeded = groups.filter(quarantined.contains)
        }
    }

    /// Groups that nobody here needs the entries of, each told once for every time that they are in the way.
    func takeUnneeded() -> [GroupID] {
        state.withLock { state in
            defer { state.unneeded = [] }
            return state.unneeded
        }
    }

    /// Another member's state has taken the place of this one's.
    func replaced(_ group: GroupID) {
        state.withLock { $0.damage[group] = nil }
        forgetDispute(group)
        guard unmark(group, if: { stores[group]?.trust != .distrusted }) else { return }
        logger.notice("the state has been repaired", metadata: ["group": "\(group)"])
    }

    /// Ends the group's rebuild. The last one also deletes the state that was set aside.
    ///
    /// - Returns: whether the group was marked.
    private func unmark(_ group: GroupID, if condition: () -> Bool) -> Bool {
        let (wasMarked, isDone) = mark.withLock { mark in
            guard condition(), mark.groups.remove(group) != nil else { return (false, false) }
            // Before the mark goes: another damage would take it for its own.
            if mark.isEmpty { directory.discardDamagedState() }
            do throws(ConfigurationError) { try mark.write(in: directory.path) } catch {
                // At worst the next start takes it once more.
                logger.error("\(error)")
            }
            return (true, mark.isEmpty)
        }
        if isDone { directory.removeDiscardedState() }
        return wasMarked
    }

    // MARK: What nobody can decide

    var disputes: [GroupID: Dispute] { disputed.withLock(\.self) }

    /// Replicas differ, and nobody can say which of them are right.
    func dispute(_ group: GroupID, _ dispute: Dispute, _ why: String) {
        guard let store = stores[group], store.trust != .distrusted else { return }
        note { $0[group] = dispute }
        guard store.setTrust(.disputed) else { return }
        untrusted(group)
        logger.critical(
            """
            members hold different data, and no majority agrees: reads and writes are refused \
            until one does; see docs/operations/integrity.md
            """,
            metadata: ["group": "\(group)", "why": "\(why)"])
    }

    /// A majority has what this replica has, or all that had something else have given it up.
    func settle(_ group: GroupID) {
        forgetDispute(group)
        guard let store = stores[group], store.setTrust(.trusted) else { return }
        logger.notice(
            "this member's data matches the other members' again", metadata: ["group": "\(group)"])
    }

    private func forgetDispute(_ group: GroupID) { note { $0[group] = nil } }

    private func note(_ change: (inout [GroupID: Dispute]) -> Void) {
        disputed.withLock { disputes in
            let before = disputes
            change(&disputes)
            guard disputes != before else { return }
            do throws(ConfigurationError) {
                try Dispute.write(disputes, in: directory.path, keys: directory.keys)
            } catch {
                // A start that does not know finds it out again.
                logger.error("\(error)")
            }
        }
    }

    /// A member contradicts this one, and it is not decided who is wrong.
    func doubt(_ group: GroupID) { _ = state.withLock { $0.doubted.insert(group) } }

    func setDoubted(_ groups: Set<GroupID>) { state.withLock { $0.doubted = groups } }

    /// Whether the group's state may be given to other members. One that took it while it is contradicted
    /// would seem to confirm it.
    func canBeGiven(_ group: GroupID) -> Bool {
        stores[group]?.trust == .trusted && !state.withLock { $0.doubted.contains(group) }
    }
}
