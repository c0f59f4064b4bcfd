import AccessModel
import MultiRaft
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import WireProtocol

/// Any admitted user may read the cluster's state, which reveals no record. Changing it needs `Duty.operate`.
extension SecuredStore {
    /// - Parameter isChange: it needs `Duty.operate`.
    private func denial(isChange: Bool, _ context: RequestContext) -> NodeError? {
        guard controller.isEnabled else { return nil }
        guard let principal = (context.ticket as? Admission)?.principal else {
            return denied(.noCredentials, [], context)
        }
        return isChange && !principal.privileges.duties.contains(.operate)
            ? denied(.permissionDenied(.duty(.operate)), [], context) : nil
    }

    private func denialOfChange(_ context: RequestContext) async -> NodeError? {
        if !controller.cache.wasConfirmed,
            case .failure(let error) = await controller.cache.confirm()
        {
            return AccessController.beforeWrite(error)
        }
        return denial(isChange: true, context)
    }

    package func members(linearizable: Bool, ofKeyspace: Bool, _ context: RequestContext) async
        -> Result<[MemberRecord], NodeError>
    {
        if let error = denial(isChange: false, context) { return .failure(error) }
        return await store.members(linearizable: linearizable, ofKeyspace: ofKeyspace, context)
    }

    package func change(_ request: MembershipRequest, _ context: RequestContext) async -> Result<
        Void, MembershipFailure
    > {
        if let error = await denialOfChange(context) { return .failure(.node(error)) }
        return await store.change(request, context)
    }

    package func memberReport(
        supposing request: MembershipRequest?, _ context: RequestContext
    ) async -> Result<MemberReport, MembershipFailure> {
        if let error = denial(isChange: false, context) { return .failure(.node(error)) }
        return await store.memberReport(supposing: request, context)
    }

    package func location(of keyspace: KeyspaceID) -> KeyspaceLocation {
        store.location(of: keyspace)
    }

    package func shards(of keyspace: KeyspaceID) -> ShardMap? { store.shards(of: keyspace) }
    package var safety: ClusterSafety { store.safety }
    package var unfitness: Unfitness? { store.unfitness }

    package func availability(of keyspace: KeyspaceID) -> KeyspaceAvailability? {
        store.availability(of: keyspace)
    }
    package func isFenced(_ keyspace: KeyspaceID) -> Bool { store.isFenced(keyspace) }

    package func keyspaces(linearizable: Bool, _ context: RequestContext) async -> Result<
        KeyspaceReport, NodeError
    > {
        if let error = denial(isChange: false, context) { return .failure(error) }
        return await store.keyspaces(linearizable: linearizable, context)
    }

    package func change(_ request: KeyspaceRequest, _ context: RequestContext) async -> Result<
        Void, EtcdError
    > {
        if !controller.cache.wasConfirmed,
            case .failure(let error) = await controller.cache.confirm()
        {
            return .failure(EtcdError(AccessController.beforeWrite(error)))
        }
        guard !controller.isEnabled || isForDuty(context) else {
            return .failure(EtcdError(denied(.permissionDenied(.method), [], context)))
        }
        if case .delete(let keyspace) = request,
            let error = await controller.announceDeletion(of: keyspace)
        {
            return .failure(error)
        }
        if let (keyspace, restored) = request.creation {
            for source in [restored, keyspace.isFHIR ? .fhir : nil].compactMap(\.self) {
                if let error = await controller.inheritAuditing(
                    for: keyspace, from: source, context)
                {
                    return .failure(error)
                }
            }
        }
        return await store.change(request, context)
    }

    package func transferLeader(
        to target: NodeID, _ context: RequestContext,
        completion: @escaping @Sendable (Result<Void, LeaderTransferError>) -> Void
    ) {
        guard denial(isChange: true, context) == nil else { return completion(.failure(.failed)) }
        store.transferLeader(to: target, context, completion: completion)
    }

    package func zones(_ context: RequestContext) async -> Result<ZoneReport, NodeError> {
        if let error = denial(isChange: false, context) { return .failure(error) }
        return await store.zones(context)
    }

    /// It must work while nothing can commit, so it does not wait for the policy to be confirmed.
    package func overrideZoneRule(_ isOverridden: Bool, _ context: RequestContext) async -> Result<
        Void, MembershipFailure
    > {
        if let error = denial(isChange: true, context) { return .failure(.node(error)) }
        return await store.overrideZoneRule(isOverridden, context)
    }

    package func alarms(_ context: RequestContext) async -> Result<[Alarm], NodeError> {
        if let error = denial(isChange: false, context) { return .failure(error) }
        return await store.alarms(context)
    }

    package func change(_ change: AlarmChange, _ context: RequestContext) async -> Result<
        Alarm?, AlarmFailure
    > {
        if let error = await denialOfChange(context) { return .failure(.node(error)) }
        return await store.change(change, context)
    }

    package func upgradeStatus(_ context: RequestContext) async -> Result<UpgradeStatus, NodeError>
    {
        if let error = denial(isChange: false, context) { return .failure(error) }
        return await store.upgradeStatus(context)
    }

    package func holdLevel(_ context: RequestContext) async -> Result<Void, UpgradeFailure> {
        if let error = await denialOfChange(context) { return .failure(.node(error)) }
        return await store.holdLevel(context)
    }

    package func finalizeLevel(_ context: RequestContext) async -> Result<Void, UpgradeFailure> {
        if let error = await denialOfChange(context) { return .failure(.node(error)) }
        return await store.finalizeLevel(context)
    }

    // MARK: What the public HTTP routes also show, or what follows a checked read

    package func normalized(peerURLs: [String]) throws(EtcdError) -> [String] {
        try store.normalized(peerURLs: peerURLs)
    }
    package func health(_ context: RequestContext) -> MemberHealth { store.health(context) }
    package func clocks(_ context: RequestContext) -> [QuorumClock.Report] { store.clocks(context) }
    package var clockMicroseconds: UInt64 { store.clockMicroseconds }
    package func metrics(_ context: RequestContext) -> String { store.metrics(context) }
    package var clusterLevel: ClusterLevel { store.clusterLevel }
    package var idleGroups: Int { store.idleGroups }

    package func awaitLevel(_ level: ClusterLevel, _ context: RequestContext) async -> Bool {
        await store.awaitLevel(level, context)
    }

    package func confirm(
        _ digest: LogicalDigest, of subject: DigestSubject, _ context: RequestContext,
        completion: @escaping @Sendable (ReplicaAgreement) -> Void
    ) {
        store.confirm(digest, of: subject, context, completion: completion)
    }

    package func confirmIdleGroup(
        _ number: UInt32, _ context: RequestContext,
        completion: @escaping @Sendable (Result<Void, NodeError>) -> Void
    ) {
        store.confirmIdleGroup(number, context, completion: completion)
    }
}
