import Consensus
import Logging
import MultiRaft
import PeerProtocol
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Synchronization
import Threading
import WireProtocol

/// Follows what group 0 says of the members, and brings the groups there when this node leads it.
extension MembershipManager {
    /// Until the node stops.
    ///
    /// - Parameter follow: runs first on each change, for the other records of group 0. It returns whether it
    ///   must run again soon.
    func keepMembership(follow: () async -> Bool) async {
        for await _ in keeper.changes {
            let isWanting = await follow()
            guard await lookAtMembership() || isWanting else { continue }
            Task { [keeper] in
                try? await Task.sleep(for: MembershipKeeper.pause)
                keeper.wake()
            }
        }
    }

    /// - Returns: whether there is more to be done.
    private func lookAtMembership() async -> Bool {
        let read = await reads.read(.system, linearizable: false) {
            reader throws(RecordReadFailure) in try MembershipRecords.read(reader)
        }
        guard case .success(.success(let records)) = read else { return true }
        if let membership = records.membership { learn(membership, at: records.revision) }
        let known = roster.current
        if known.membership.removed.contains(id) {
            leave()
            return false
        }
        if isDrained { _ = await mailboxes.withGroups { $0.transferLeadershipForDrain() } }
        let isLeaving = known.membership.member(id)?.role == .leaving
        if isLeaving {
            if await mailboxes.withGroups({ $0.hasLeftAllGroups }) == true { leave() }
        }
        guard !keeper.isGone, board.status(of: .system)?.role == .leader else {
            return isLeaving && !keeper.isGone
        }
        return await reconcile() || isLeaving
    }

    /// What group 0, or another member, says of the members is newer than what was known.
    func learn(_ membership: Membership, at revision: UInt64) {
        guard roster.learn(membership, revision: revision) else { return }
        clock.update(membership)
        transport.update(membership.members.compactMap(PeerTransport.Peer.init))
        let gone = membership.removed.filter { directories.directory(of: $0) != nil }
        _ = DedicatedThread(name: "spine-roster") { [self] in
            do throws(ConfigurationError) {
                try addressBook.withLock { _ throws(ConfigurationError) in
                    // Another may have come since.
                    try origin.writeAddresses(
                        of: roster.current.membership, in: directory.path)
                }
                // What is remembered of the removed does no harm.
                if !gone.isEmpty { try directories.forget(gone) }
            } catch {
                logger.error("\(error)")
            }
        }
    }

    /// The groups are looked at before the record is read, and that is read as of now: a record older
    /// than the groups would bring back whoever has been removed since.
    private func reconcile() async -> Bool {
        guard let views = await mailboxes.withGroups({ $0.views }) else { return false }
        guard case .success(.success(let all)) = await reads.read(.system, PlacementRecords.read)
        else { return true }
        let records = all.cluster
        let membership = records.membership ?? founding
        let isHandedOver = await mailboxes.withGroups { [id, keeper] multi in
            let ready = multi.nodesInStep(in: .system)
            guard let successor = membership.successor(of: id, seeing: views, ready: ready),
                membership.member(id)?.role == .leaving || !views.contains(where: \.isQuarantined)
                    || keeper.beginHandover(now: monotonicNanoseconds()),
                case .begun = multi.transfer(
                    .system, to: multi.replica(of: successor, in: .system))
            else { return false }
            return true
        }
        if isHandedOver != false { return true }
        // Looked at after the read: whatever made another group follow group 0's word is known here then.
        let steps = membership.nextSteps(
            seeing: views, zones: records.zones, isOverridden: await zoneRuleIsOverridden(),
            placements: all.placements, reachable: reachable)
        let led = await mailboxes.withGroups { multi in
            steps.map { step in (step, multi.leaderNode(for: step)) }
        }
        guard let led else { return false }
        for (step, leader) in led {
            switch step {
            case .record(let record):
                logger.info(
                    "membership: recording the next step", metadata: ["next": "\(record.summary)"])
                // Whoever has written meanwhile has changed what the next look finds.
                _ = await proposer.submit(
                    .operation(
                        .txn(
                            MembershipRecords.replacing(
                                membership, at: records.revision, with: record))), to: .system)
            case .order(let order):
                guard let leader else { continue }
                if leader == id {
                    await carryOut(order)
                } else {
                    transport.send(.order(order), to: leader)
                }
            }
        }
        return !steps.isEmpty || !views.allSatisfy(\.isSettled)
            || membership.staying != membership.members
    }

    func carryOut(_ order: GroupOrder) async { _ = await carryOut([order]) }

    /// In one turn of consensus, so that they share a sync.
    ///
    /// - Returns: the orders that wait for a replica's response.
    func carryOut(_ orders: [GroupOrder]) async -> [GroupOrder] {
        let outcomes = await mailboxes.withGroups { [clock, stores] multi in
            orders.map { order -> OrderOutcome in
                Self.awaitsIngestion(
                    order, stores[order.group], multi.group(order.group)?.firstIndex)
                    ? .void : multi.carryOut(order, wallClock: clock.now())
            }
        }
        for order in orders { warnIfDelayed(order) }
        var waiting: [GroupOrder] = []
        for (order, outcome) in zip(orders, outcomes ?? []) where outcome != .void {
            if outcome == .needed || outcome == .notInStep { waiting.append(order) }
            logger.debug(
                "membership: configuration change requested",
                metadata: [
                    "group": "\(order.group)", "change": "\(order.change)", "outcome": "\(outcome)",
                ])
        }
        return waiting
    }

    private func warnIfDelayed(_ order: GroupOrder) {
        guard let store = stores[order.group], let attempt = store.restoreProgress.stagingAttempt,
            Self.awaitsIngestion(order, store, attempt),
            delayingIngestions.withLock({ $0.updateValue(attempt, forKey: order.group) }) != attempt
        else { return }
        logger.warning(
            "a change of replicas waits for a restore; if spinectl has stopped, run it again, or run spinectl backup abort-restore",
            metadata: ["keyspace": "\(store.keyspace)"])
    }

    /// While the log does not show that rows are ingested, a new replica would seem to have caught up without them,
    /// and could replace one that has them.
    private static func awaitsIngestion(
        _ order: GroupOrder, _ store: RecordStore?, _ firstIndex: LogIndex?
    ) -> Bool {
        switch order.change {
        case .remove, .arrange: return false
        case .seat, .promote, .exchange:
            guard let progress = store?.restoreProgress, let firstIndex else { return false }
            return progress.stagingAttempt != nil
                || progress.adoptedAt.map { $0 >= firstIndex } == true
        }
    }

    /// What another member says; called on an event loop.
    func received(_ traffic: MembershipTraffic, from peer: NodeID) {
        switch traffic {
        case .rosterWanted, .roster: break
        case .rebuildWanted: keeper.requestRebuild(of: peer)
        case .refused(.removed): leave()
        case .refused(.otherDirectory): stopAsForgotten()
        // It asks the others, and is asked again.
        case .refused(.unknown): break
        case .order(let order): Task { await carryOut(order) }
        case .question(let question, let member):
            Task {
                guard let answer = await census(question, of: member) else { return }
                transport.send(.answer(answer), to: peer)
            }
        case .answer(let answer): keeper.take(answer, from: peer)
        }
    }

    // MARK: Leaving

    /// This member is none any more: it says so, now and at every later start, and stops.
    func leave() {
        guard keeper.leave() else { return }
        board.changes.notify()
        let why = "member \(id) (\(configuration.name)) has been removed from the cluster"
        logger.notice("\(why)")
        Task {
            try? await Task.sleep(for: MembershipKeeper.farewell)
            let successor = await rebuiltOrigin()
            // The next start finds out again, and may then learn of a successor.
            if context.isStopping, mayHaveSuccessor { return }
            _ = DedicatedThread(name: "spine-leave") { [directory, wasRemoved, logger, context] in
                do throws(ConfigurationError) {
                    if let successor {
                        try RejoinMark.write(successor, in: directory.path)
                    } else {
                        try ClusterOrigin.markRemoved(in: directory.path, why: why)
                    }
                } catch {
                    // A supervisor restarts the process only if it fails.
                    if successor != nil {
                        return context.fatal("failed to begin the rebuild: \(error)")
                    }
                    // The others will say it again.
                    logger.error("\(error)")
                }
                wasRemoved(successor.map { "\(why), and rejoins it as member \($0.node)" } ?? why)
            }
        }
    }

    // MARK: Asking others

    /// A member of which this node has not heard speaks to it: it may have been away while the others
    /// were replaced.
    func askAround() {
        guard keeper.beginAsking() else { return }
        Task {
            defer { keeper.endAsking() }
            for found in await askForRosters() { learn(found.membership, at: found.revision) }
            try? await Task.sleep(for: configuration.electionTimeout)
        }
    }

    func askForRosters() async -> [ClusterRoster] {
        let members = roster.current.membership.members.filter { $0.node != id }
        // And those of the flags: when all that it knew have gone, an operator can name others.
        let addresses =
            members.compactMap(PeerTransport.Peer.init).flatMap(\.addresses)
            + configuration.initialCluster.flatMap(\.peerURLs)
        let own = configuration.listenPeerURLs + configuration.initialAdvertisePeerURLs
        return await RosterQuery.ask(
            addresses.filter { !own.contains($0) }, security: configuration.peerSecurity?.client,
            on: eventLoops, logger: logger
        ).filter { $0.cluster == origin.cluster }
    }

    /// What whoever asks is told: a joiner, or a member that has lost sight of the others.
    func clusterRoster() -> ClusterRoster {
        let known = roster.current
        var answer = ClusterRoster(
            cluster: origin.cluster, idleGroups: UInt32(origin.idleGroups),
            founders: origin.founders,
            membership: known.membership, revision: known.revision,
            started: known.membership.members.map(\.node).filter {
                $0 == id || directories.directory(of: $0) != nil
            })
        answer.isEncrypted = levels.durable >= .six && configuration.encryption != nil
        return answer
    }

    var reachesAllMembers: Bool {
        reachable.isSuperset(of: roster.current.membership.staying.map(\.node))
    }
}

extension MultiRaft {
    fileprivate func leaderNode(for step: MembershipStep) -> NodeID? {
        guard case .order(let order) = step, let leader = group(order.group)?.leader else {
            return nil
        }
        return node(of: leader, in: order.group)
    }
}

extension Membership {
    /// For logs.
    fileprivate var summary: String {
        let members = members.map { "\($0.node) \($0.role)" }.joined(separator: ", ")
        let turn = shrinking.map { "; group \($0.group) loses a voter" } ?? ""
        return members + turn
    }
}
