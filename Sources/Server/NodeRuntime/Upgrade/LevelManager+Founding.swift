import Logging
import Primitives
import RecordModel
import StoreAPI

/// The first level of a new or restored cluster (docs/decisions/0017-cluster-level.md).
///
/// Members register in group 0 only once it has a level. A group 0 with neither a level nor a member
/// therefore belongs to a cluster that has never served, and that nobody can want to roll back.
extension LevelManager {
    /// How long the first leader waits for absent founders, which may offer a lower level than the others.
    private static let absentFounderWait: Duration = .seconds(5)
    /// How long a founder without a leader keeps its client ports closed. A script may wait for them before it starts
    /// the next founder.
    private static let leaderWait: Duration = .seconds(10)
    private static let retryInterval: Duration = .milliseconds(100)
    /// Nothing announces that a peer's offer has expired.
    private static let offerCheckInterval: Duration = .seconds(1)

    private var isRestored: Bool { (try? RestoredDirectory.restoreID(in: directory.path)) != nil }

    /// Stores the highest level that the connected founders offer. Called on the leader of group 0 until it succeeds.
    func storeFirstLevel() async {
        // A new leader may not have applied its log yet.
        guard case .success(let state) = await upgradeState(linearizable: true), state.isNew else {
            return
        }
        let offers = state.members.compactMap(\.offered)
        let absent = state.members.filter { $0.offered == nil }
        if !absent.isEmpty {
            guard levels.waitedForFounders(at: .now) >= Self.absentFounderWait,
                offers.count > absent.count
            else { return }
        }
        let level = max(offers.min() ?? .oldest, levels.durable)
        let marks: [Operation] =
            isRestored ? [] : [.put(PutRequest(key: ClusterSettings.newKey, value: []))]
        guard
            case .success(true) = await write(level: level, isHeld: false, over: state, with: marks),
            !absent.isEmpty
        else { return }
        logger.warning(
            "created the cluster without some founders; they must support its level",
            metadata: ["level": "\(level)", "absent": "\(absent.map(\.id))"])
    }

    /// Returns once this member may register in group 0, or `mayWait` returns false.
    ///
    /// - Parameter deadline: when the result of `mayWait` may change without a notification.
    func awaitFounding(checkingAt deadline: ContinuousClock.Instant? = nil, mayWait: () -> Bool)
        async
    {
        while !Task.isCancelled {
            let (seen, began) = (board.changes.count, ContinuousClock.now)
            guard mayWait(), await isNew() else { return }
            await board.changes.wait(after: seen, until: deadline.flatMap { began < $0 ? $0 : nil })
        }
    }

    /// Returns once a member that has not served before uses the cluster's level, or `mayWait` returns false, or
    /// `leaderWait` has passed without a leader. Any other member needs no quorum for this.
    func awaitFirstLevel(mayWait: () -> Bool) async {
        guard directory.identity.level < .latest || isRestored else { return }
        let isFirstStart = await isNew() || directory.identity.incarnation == 1
        let notice = Task { [logger] in
            try await Task.sleep(for: .seconds(2))
            logger.notice("clients will be served once a majority of the members has started")
        }
        defer { notice.cancel() }
        let leaderDeadline = ContinuousClock.now + Self.leaderWait
        await awaitFounding(checkingAt: leaderDeadline) {
            let hasLeader = board.status(of: .system)?.leader != nil
            return mayWait() && (hasLeader || ContinuousClock.now < leaderDeadline)
        }
        if mayWait(), await isNew() {
            logger.warning(
                "opening the client ports before the cluster exists; features above level \(ClusterLevel.oldest) are refused until it has stored its level"
            )
            return
        }
        let deadline = ContinuousClock.now + context.requestTimeout
        while case let seen = board.changes.count, mayWait(), !Task.isCancelled {
            // A late founder's replica may be behind the level.
            if case .success(let state) = await upgradeState(linearizable: isFirstStart) {
                adopt(state.record.level)
                let hasRegistered = state.members.contains { $0.id == id && !$0.name.isEmpty }
                let isDue = !isFirstStart || hasRegistered || ContinuousClock.now >= deadline
                if isDue, clusterLevel >= state.record.level { return }
                await board.changes.wait(after: seen, orAbout: Self.offerCheckInterval)
            } else if isFirstStart {
                // Nothing announces that a failed read would now succeed.
                await board.changes.wait(after: seen, until: .now + Self.retryInterval)
            } else {
                return
            }
        }
    }

    /// By this member's replica of group 0. A replica that cannot be read has been in use.
    private func isNew() async -> Bool {
        guard case .success(let state) = await upgradeState(linearizable: false) else {
            return false
        }
        return state.isNew
    }
}
