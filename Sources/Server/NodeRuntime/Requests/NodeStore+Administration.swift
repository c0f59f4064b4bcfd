import MultiRaft
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Synchronization
import WireProtocol

extension NodeStore {
    // MARK: Members

    package func members(
        linearizable: Bool, ofKeyspace: Bool, _ context: RequestContext
    ) async -> Result<[MemberRecord], NodeError> {
        let members = await node.membership.members(linearizable: linearizable)
        return ofKeyspace ? await node.membership.seated(members, in: context.keyspace) : members
    }

    package func normalized(peerURLs: [String]) throws(EtcdError) -> [String] {
        guard let urls = try? HostPort.list(peerURLs.joined(separator: ","), flag: "peer URLs")
        else { throw .memberURLsInvalid }
        if let reason = node.configuration.objection(toPeers: urls) { throw .precondition(reason) }
        return urls.sorted().map(\.description)
    }

    package func change(
        _ request: MembershipRequest, _ context: RequestContext
    ) async -> Result<Void, MembershipFailure> {
        await node.membership.change(request)
    }

    package func memberReport(
        supposing request: MembershipRequest?, _ context: RequestContext
    ) async -> Result<MemberReport, MembershipFailure> {
        switch await node.membership.report(supposing: request) {
        case .success(let report): await node.placements.completing(report).mapError { .node($0) }
        case .failure(let failure): .failure(failure)
        }
    }

    package func transferLeader(
        to target: NodeID, _ context: RequestContext,
        completion: @escaping @Sendable (Result<Void, LeaderTransferError>) -> Void
    ) {
        node.replicator.transferLeader(of: context.keyspace, to: target, done: completion)
    }

    // MARK: Keyspaces

    package func location(of keyspace: KeyspaceID) -> KeyspaceLocation {
        node.placements.location(of: keyspace)
    }

    package func shards(of keyspace: KeyspaceID) -> ShardMap? {
        node.membership.roster.shardMap(of: keyspace)
    }

    package var safety: ClusterSafety { node.membership.monitor.safety }
    package var unfitness: Unfitness? { node.membership.monitor.unfitness }

    package func availability(of keyspace: KeyspaceID) -> KeyspaceAvailability? {
        node.placements.availability(of: keyspace)
    }

    package func isFenced(_ keyspace: KeyspaceID) -> Bool {
        node.context.stores[keyspace.group]?.transferPhase == .fenced
    }

    package func keyspaces(linearizable: Bool, _ context: RequestContext) async -> Result<
        KeyspaceReport, NodeError
    > {
        await node.placements.report(linearizable: linearizable)
    }

    package func change(_ request: KeyspaceRequest, _ context: RequestContext) async -> Result<
        Void, EtcdError
    > {
        await node.placements.change(request)
    }

    // MARK: Zones

    package func zones(_ context: RequestContext) async -> Result<ZoneReport, NodeError> {
        await node.membership.zones()
    }

    package func overrideZoneRule(
        _ isOverridden: Bool, _ context: RequestContext
    ) async -> Result<Void, MembershipFailure> {
        await node.membership.overrideZoneRule(isOverridden)
    }

    // MARK: Alarms and health

    package func alarms(_ context: RequestContext) async -> Result<[Alarm], NodeError> {
        await node.alarms.alarms()
    }

    package func change(
        _ change: AlarmChange, _ context: RequestContext
    ) async -> Result<Alarm?, AlarmFailure> {
        await node.alarms.change(change)
    }

    package func health(_ context: RequestContext) -> MemberHealth {
        var health = MemberHealth(
            alarms: node.alarms.knownAlarms, wrongClocks: node.prober.clock.alarms.map(\.member),
            hasFoundDamage: node.context.stores.keys.contains(where: node.stateGuard.isDamaged),
            stateBytes: node.storage.stateBytes,
            quotaBytes: Int64(clamping: node.configuration.quotaBytes),
            progress: node.prober.progress.report(own: node.prober.positions, of: node.id, at: .now)
        )
        health.lacksRestoredRows = node.stateGuard.replicasLackingRestoredRows > 0
        health.isDrained = node.membership.isDrained
        health.sickness = node.context.conditions.sick[node.id]
        health.groupsWithoutSpace = node.context.conditions.isolation.withoutSpace
        // To an etcd client, full disks that stop `default` stop the cluster.
        if health.groupsWithoutSpace.contains(KeyspaceID.default.group) {
            for index in health.alarms.indices where health.alarms[index].cause == .fullMember {
                health.alarms[index].cause = .disk
            }
        }
        return health
    }

    package func clocks(_ context: RequestContext) -> [QuorumClock.Report] {
        node.prober.clock.reports
    }

    package var clockMicroseconds: UInt64 { node.prober.clock.now() }

    package func metrics(_ context: RequestContext) -> String {
        node.exporter.metricsText() + node.exporter.additions.withLock(\.self).map { $0() }.joined()
            + keyValueTimer.metricsText
    }

    // MARK: Backups

    package func confirm(
        _ digest: LogicalDigest, of subject: DigestSubject, _ context: RequestContext,
        completion: @escaping @Sendable (ReplicaAgreement) -> Void
    ) {
        let poll = DigestPoll(
            group: context.keyspace.group, subject: subject, digest: digest, completion: completion)
        _ = node.context.mailboxes.digests.postRegardless(.poll(poll))
    }

    // MARK: Upgrades

    package var clusterLevel: ClusterLevel { node.level.clusterLevel }

    package func awaitLevel(_ level: ClusterLevel, _ context: RequestContext) async -> Bool {
        await node.level.awaitLevel(level)
    }

    package func upgradeStatus(_ context: RequestContext) async -> Result<UpgradeStatus, NodeError>
    {
        await node.level.upgradeState(linearizable: true).map {
            UpgradeStatus(level: $0.record.level, isHeld: $0.record.isHeld, members: $0.members)
        }
    }

    package func holdLevel(_ context: RequestContext) async -> Result<Void, UpgradeFailure> {
        await node.level.holdLevel()
    }

    package func finalizeLevel(_ context: RequestContext) async -> Result<Void, UpgradeFailure> {
        await node.level.finalizeLevel()
    }

    // MARK: Measurement

    package var idleGroups: Int { node.context.origin.idleGroups }

    package func confirmIdleGroup(
        _ number: UInt32, _ context: RequestContext,
        completion: @escaping @Sendable (Result<Void, NodeError>) -> Void
    ) {
        node.reads.confirmIdle(number, run: completion)
    }
}
