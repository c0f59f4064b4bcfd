import MultiRaft
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import WireProtocol

/// A cluster of one member that has alarms, but no zones, upgrades or membership changes.
extension MemoryStore {
    private static let unsupported = NodeError.storage("a store in memory has one fixed member")

    func members(
        linearizable: Bool, ofKeyspace: Bool, _ context: RequestContext
    ) async -> Result<[MemberRecord], NodeError> {
        guard node.hasLeader || !linearizable else { return .failure(.noLeader) }
        return .success([
            MemberRecord(id: member, name: "memory", zone: "", peerURLs: [], clientURLs: [])
        ])
    }

    // MARK: Alarms and health

    private func alarms(in set: AlarmSet) -> [Alarm] {
        Alarm.Kind.allCases.filter { set.contains($0.set) }
            .map { Alarm(member: member, kind: $0, cause: .request) }
    }

    func alarms(_ context: RequestContext) async -> Result<[Alarm], NodeError> {
        node.hasLeader ? .success(alarms(in: node.alarms)) : .failure(.noLeader)
    }

    /// Every alarm belongs to the one member, whichever member the change names.
    func change(
        _ change: AlarmChange, _ context: RequestContext
    ) async -> Result<Alarm?, AlarmFailure> {
        await node.perform { [self] node in
            guard node.hasLeader else { return .failure(.node(.noLeader)) }
            switch change {
            case .raise(let alarm):
                node.setAlarms(node.alarms.union(alarm.kind.set))
                return .success(alarms(in: alarm.kind.set).first)
            case .clear(_, let kind, _):
                let cleared = alarms(in: node.alarms.intersection(kind.set)).first
                node.setAlarms(node.alarms.subtracting(kind.set))
                return .success(cleared)
            }
        }
    }

    func health(_ context: RequestContext) -> MemberHealth {
        MemberHealth(
            alarms: alarms(in: node.alarms), wrongClocks: [], hasFoundDamage: false, stateBytes: 0,
            quotaBytes: 0)
    }

    func clocks(_ context: RequestContext) -> [QuorumClock.Report] { [] }
    var clockMicroseconds: UInt64 { node.wallMicroseconds }
    func metrics(_ context: RequestContext) -> String { "" }
    func confirm(
        _ digest: LogicalDigest, of subject: DigestSubject, _ context: RequestContext,
        completion: @escaping @Sendable (ReplicaAgreement) -> Void
    ) {
        completion(ReplicaAgreement(agreeing: 1, voters: 1))
    }
    var clusterLevel: ClusterLevel { .latest }
    func awaitLevel(_ level: ClusterLevel, _ context: RequestContext) async -> Bool {
        level <= .latest
    }

    // MARK: Unsupported

    func normalized(peerURLs: [String]) throws(EtcdError) -> [String] { throw .memberURLsInvalid }

    func change(
        _ request: MembershipRequest, _ context: RequestContext
    ) async -> Result<Void, MembershipFailure> { .failure(.node(Self.unsupported)) }

    func memberReport(
        supposing request: MembershipRequest?, _ context: RequestContext
    ) async -> Result<MemberReport, MembershipFailure> { .failure(.node(Self.unsupported)) }

    func transferLeader(
        to target: NodeID, _ context: RequestContext,
        completion: @escaping @Sendable (Result<Void, LeaderTransferError>) -> Void
    ) { completion(target == member ? .success(()) : .failure(.badTarget)) }

    func zones(_ context: RequestContext) async -> Result<ZoneReport, NodeError> {
        .failure(Self.unsupported)
    }

    func overrideZoneRule(
        _ isOverridden: Bool, _ context: RequestContext
    ) async -> Result<Void, MembershipFailure> { .failure(.node(Self.unsupported)) }

    func upgradeStatus(_ context: RequestContext) async -> Result<UpgradeStatus, NodeError> {
        .failure(Self.unsupported)
    }

    func holdLevel(_ context: RequestContext) async -> Result<Void, UpgradeFailure> {
        .failure(.node(Self.unsupported))
    }

    func finalizeLevel(_ context: RequestContext) async -> Result<Void, UpgradeFailure> {
        .failure(.node(Self.unsupported))
    }

    var idleGroups: Int { 0 }

    func confirmIdleGroup(
        _ number: UInt32, _ context: RequestContext,
        completion: @escaping @Sendable (Result<Void, NodeError>) -> Void
    ) { completion(.failure(Self.unsupported)) }
}
