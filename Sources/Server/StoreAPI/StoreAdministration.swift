import MultiRaft
import Primitives
import RecordModel
import RecordStore
import WireProtocol

/// The part of `Store` that concerns the cluster and this member instead of records.
package protocol StoreAdministration: Sendable {
    // MARK: Members

    /// - Parameter ofKeyspace: list the replicas of the context's keyspace instead of the desired members.
    func members(
        linearizable: Bool, ofKeyspace: Bool, _ context: RequestContext
    ) async -> Result<[MemberRecord], NodeError>
    /// Peer URLs in the form and order that `MembershipRequest` takes. It throws if there is none, or one is invalid or unsafe.
    func normalized(peerURLs: [String]) throws(EtcdError) -> [String]
    func change(
        _ request: MembershipRequest, _ context: RequestContext
    ) async -> Result<Void, MembershipFailure>
    /// Needs no quorum without a request.
    ///
    /// - Parameter request: a change that is checked and shown, but not made.
    func memberReport(
        supposing request: MembershipRequest?, _ context: RequestContext
    ) async -> Result<MemberReport, MembershipFailure>
    func transferLeader(
        to target: NodeID, _ context: RequestContext,
        completion: @escaping @Sendable (Result<Void, LeaderTransferError>) -> Void)

    // MARK: Zones

    func zones(_ context: RequestContext) async -> Result<ZoneReport, NodeError>
    func overrideZoneRule(
        _ isOverridden: Bool, _ context: RequestContext
    ) async -> Result<Void, MembershipFailure>

    // MARK: Alarms and health

    /// A linearizable read of the cluster's alarms.
    func alarms(_ context: RequestContext) async -> Result<[Alarm], NodeError>
    func change(
        _ change: AlarmChange, _ context: RequestContext
    ) async -> Result<Alarm?, AlarmFailure>
    /// Contacts no other member.
    func health(_ context: RequestContext) -> MemberHealth
    /// Each member's clock offset, as this member measures it.
    func clocks(_ context: RequestContext) -> [QuorumClock.Report]
    /// This member's wall clock, bounded by the quorum's, in microseconds since 1970.
    var clockMicroseconds: UInt64 { get }
    /// In Prometheus's text format.
    func metrics(_ context: RequestContext) -> String

    // MARK: Backups

    /// Asks the other voters of the context's keyspace for their digest of some rows. The completion is called when a
    /// majority has confirmed this member's digest, when all have responded, or after 30 seconds; it may not be
    /// called once the store is stopping.
    func confirm(
        _ digest: LogicalDigest, of subject: DigestSubject, _ context: RequestContext,
        completion: @escaping @Sendable (ReplicaAgreement) -> Void)

    // MARK: Upgrades

    var clusterLevel: ClusterLevel { get }
    /// Waits up to one request timeout. False if a member is older or unreachable, or the level is held.
    func awaitLevel(_ level: ClusterLevel, _ context: RequestContext) async -> Bool
    func upgradeStatus(_ context: RequestContext) async -> Result<UpgradeStatus, NodeError>
    func holdLevel(_ context: RequestContext) async -> Result<Void, UpgradeFailure>
    func finalizeLevel(_ context: RequestContext) async -> Result<Void, UpgradeFailure>

    // MARK: Measurement

    /// The number of groups without records, which exist to measure the cost of idle groups.
    var idleGroups: Int { get }
    /// Confirms the leadership of one of them, as for a read.
    func confirmIdleGroup(
        _ number: UInt32, _ context: RequestContext,
        completion: @escaping @Sendable (Result<Void, NodeError>) -> Void)
}

/// What a member knows about its own condition.
package struct MemberHealth: Sendable {
    /// The cluster's alarms as this member last applied them.
    package var alarms: [Alarm]
    /// Members whose clocks disagree with the quorum's.
    package var wrongClocks: [NodeID]
    /// True before the alarm is committed, which needs a quorum and an engine that still accepts writes.
    package var hasFoundDamage: Bool
    /// The size of the state on disk and in memtables.
    package var stateBytes: Int
    /// `--quota-backend-bytes`; 0 for none.
    package var quotaBytes: Int64
    /// Of this member, and of each peer that has sent it a probe since it started.
    package var progress: [NodeID: MemberProgress]
    /// A replica here was left out of a restore, and serves nothing until it has a group snapshot.
    package var lacksRestoredRows = false
    package var isDrained = false
    /// This member's own; nil while it is well.
    package var sickness: Sickness?
    /// This member's groups that refuse writes because they depend on a full disk.
    package var groupsWithoutSpace: Set<GroupID> = []

    package init(
        alarms: [Alarm], wrongClocks: [NodeID], hasFoundDamage: Bool, stateBytes: Int,
        quotaBytes: Int64, progress: [NodeID: MemberProgress] = [:]
    ) {
        self.alarms = alarms
        self.wrongClocks = wrongClocks
        self.hasFoundDamage = hasFoundDamage
        self.stateBytes = stateBytes
        self.quotaBytes = quotaBytes
        self.progress = progress
    }
}

/// What a member knows of another's replicas, or of its own.
package struct MemberProgress: Hashable, Sendable {
    /// Members probe each other every second, so a longer silence means that two probes were missed.
    package static let silenceMax: Duration = .milliseconds(2_500)

    /// Since the member's last probe.
    package var silence: Duration
    /// Committed log entries that it has not applied.
    package var lag: [GroupID: UInt64]

    package init(silence: Duration, lag: [GroupID: UInt64]) {
        self.silence = silence
        self.lag = lag
    }
}

extension Store {
    /// Microseconds by which this member has measured the fastest clock that is in bounds to be ahead of its own.
    package var clockLag: Int {
        let origin = HTTPRequestOrigin(peer: nil, requestID: nil)
        let reports = clocks(RequestContext(origin, keyspace: .system))
        let own: Int64 = reports.first { $0.member == member }?.offset ?? 0
        let fastest: Int64 = reports.filter { !$0.isOutOfBounds }.map(\.offset).max() ?? own
        return Int(max(0, fastest - own))
    }
}
