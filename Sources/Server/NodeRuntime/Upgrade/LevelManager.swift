import Consensus
import Logging
import MultiRaft
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Threading

/// The cluster level and the level that each member offers.
struct UpgradeState: Sendable {
    var record: LevelRecord
    var membershipRevision: UInt64
    /// Learners and leaving members too: they apply the same log.
    var members: [MemberLevel]
    /// Group 0 has no level, and no member has registered in it.
    var isNew: Bool

    /// The highest level that every member offers, and at least the current one.
    var attainable: ClusterLevel {
        max(record.level, members.map { $0.offered ?? .oldest }.min() ?? .oldest)
    }
}

/// Raises and follows the cluster level (docs/operations/upgrades.md).
struct LevelManager: NodeComponent {
    let context: NodeContext
    let proposer: Proposer
    let reads: ReadCoordinator
    let directory: DataDirectory
    let levels: LevelTracker

    /// Formats above this level must not be used.
    var clusterLevel: ClusterLevel { levels.durable }

    /// Waits up to one request timeout for the level, which rises shortly after the last member's upgrade.
    ///
    /// - Returns: false when a member is older or unreachable, or the level is held.
    func awaitLevel(_ level: ClusterLevel) async -> Bool {
        let deadline = ContinuousClock.now + context.requestTimeout
        while case let seen = board.changes.count, clusterLevel < level {
            if case .success(let state) = await upgradeState(linearizable: false),
                state.record.level < level,
                state.record.isHeld
                    || state.members.contains(where: { $0.offered ?? level < level })
            {
                return false
            }
            guard ContinuousClock.now < deadline, !Task.isCancelled else { return false }
            await board.changes.wait(after: seen, until: deadline)
        }
        return true
    }

    func upgradeState(linearizable: Bool) async -> Result<UpgradeState, NodeError> {
        let read = await reads.read(.system, linearizable: linearizable) {
            reader throws(RecordReadFailure) in
            (try LevelRecord.read(reader), try MembershipRecords.read(reader))
        }
        return read.flatMap { level, records in
            level.flatMap { level in records.map { upgradeState(level, $0) } }
        }
    }

    private func upgradeState(_ record: LevelRecord, _ records: MembershipRecords) -> UpgradeState {
        UpgradeState(
            record: record, membershipRevision: records.revision,
            members: (records.membership ?? context.origin.founding).members.map { member in
                MemberLevel(
                    id: member.node,
                    name: records.members.first { $0.id == member.node }?.name ?? "",
                    offered: member.node == id
                        ? configuration.levelMax : levels.offer(of: member.node))
            }, isNew: record.revision == .none && records.members.isEmpty)
    }

    /// Adopts the level in group 0; the leader of group 0 also raises it. Called whenever group 0 or an
    /// offer may have changed.
    ///
    /// - Returns: whether to call it again soon.
    func followLevel() async -> Bool {
        guard case .success(let state) = await upgradeState(linearizable: false) else {
            return true
        }
        if state.isNew {
            if board.status(of: .system)?.role == .leader { await storeFirstLevel() }
            return true
        }
        adopt(state.record.level)
        // A stored level below the oldest rises despite a hold or an absent member: no member can run at it.
        let (record, attainable) = (state.record, max(state.attainable, levels.durable))
        let level = record.isHeld ? record.level : attainable
        guard board.status(of: .system)?.role == .leader, level != record.stored else {
            return false
        }
        _ = await write(level: level, isHeld: record.isHeld, over: state)
        return true
    }

    /// Keeps the level from rising.
    func holdLevel() async -> Result<Void, UpgradeFailure> {
        await changeLevel { .success(($0.record.level, isHeld: true)) }
    }

    /// Ends a hold and raises the level to the highest that this member supports.
    func finalizeLevel() async -> Result<Void, UpgradeFailure> {
        await changeLevel { state in
            guard state.attainable >= .latest else {
                let behind = state.members.filter { $0.offered ?? .oldest < .latest }
                return .failure(.notOffered(.latest, by: behind))
            }
            return .success((state.attainable, isHeld: false))
        }
    }

    private func changeLevel(
        _ decide: (UpgradeState) -> Result<(ClusterLevel, isHeld: Bool), UpgradeFailure>
    ) async -> Result<Void, UpgradeFailure> {
        do throws(UpgradeFailure) {
            while true {
                let state = try await upgradeState(linearizable: true)
                    .mapError(UpgradeFailure.node).get()
                let (level, isHeld) = try decide(state).get()
                if level == state.record.level, isHeld == state.record.isHeld { break }
                let isWritten = try await write(level: level, isHeld: isHeld, over: state)
                    .mapError(UpgradeFailure.node).get()
                if isWritten { break }
            }
            return .success(())
        } catch {
            return .failure(error)
        }
    }

    /// - Returns: false when the level or the membership changed after `state` was read.
    func write(
        level: ClusterLevel, isHeld: Bool, over state: UpgradeState,
        with others: [Operation] = []
    ) async -> Result<Bool, NodeError> {
        var txn = state.record.replacing(
            level: level, isHeld: isHeld, membershipRevision: state.membershipRevision)
        txn.success += others
        return await proposer.submit(.operation(.txn(txn)), to: .system).flatMap { outcome in
            guard case .success(.operation(.txn(let result))) = outcome.result else {
                return .failure(
                    .storage(
                        "failed to store the cluster level: the system keyspace rejected the write")
                )
            }
            if result.succeeded {
                context.decisions.record("SetLevel", "\(level)" + (isHeld ? ", held" : ""))
                logger.notice(
                    "cluster level set", metadata: ["level": "\(level)", "held": "\(isHeld)"])
                adopt(level)
            }
            return .success(result.succeeded)
        }
    }

    /// Records a committed level in the data directory, then starts using it. Does not block.
    func adopt(_ committed: ClusterLevel) {
        guard committed <= .latest else {
            return context.fatal(
                "the cluster is at level \(committed), and this spined supports up to level "
                    + "\(ClusterLevel.latest): start this member with the other members' release")
        }
        guard let level = levels.learn(committed) else { return }
        _ = DedicatedThread(name: "spine-level") {
            [directory, levels, logger, configuration, board] in
            do throws(ConfigurationError) {
                try directory.persist(level)
            } catch {
                levels.persisted(nil)
                return logger.error("failed to persist the cluster level: \(error)")
            }
            levels.persisted(level)
            board.levelChanged()
            logger.notice(
                "cluster level raised; older releases can no longer run this member",
                metadata: ["level": "\(level)"])
            if level > configuration.levelMax {
                logger.warning("--max-cluster-level has no effect: the cluster is above it")
            }
        }
    }
}
