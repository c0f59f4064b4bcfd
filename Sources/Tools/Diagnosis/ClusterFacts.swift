import MultiRaft

/// Why a fact could not be collected.
package struct Unavailable: Error, Hashable, Sendable {
    package let reason: String
    package init(_ reason: String) { self.reason = reason }
}

package typealias Fact<Value> = Result<Value, Unavailable>

extension Result where Failure == Unavailable {
    package var value: Success? { try? get() }
    package var reason: String? { if case .failure(let error) = self { error.reason } else { nil } }
}

/// One member, as the member list describes it and as it describes itself.
package struct MemberFacts: Sendable {
    package var id: UInt64
    package var name: String
    package var peerURLs: [String] = []
    package var clientURLs: [String] = []
    package var isLearner = false
    /// As the member that was asked for the cluster's state sees it.
    package var health: ReplicaHealth?
    /// From the upgrade status. Unlike the metric, it takes `--max-cluster-level` into account.
    package var supportedLevel: Double?
    /// The endpoint at which it responded.
    package var endpoint: Fact<String> = .failure(Unavailable("it was not contacted"))
    /// A scrape taken at least `ClusterFacts.sampleSeconds` before any member's `metrics`.
    package var earlierMetrics: MetricSet?
    package var metrics: Fact<MetricSet> = .failure(Unavailable("they were not fetched"))
    /// Why linearizable reads through it fail; `.success(nil)` if they succeed.
    package var readFailure: Fact<String?> = .failure(Unavailable("no read was tried"))
    /// An unfinished restore is the reason for `readFailure`.
    package var isRestoring = false

    /// - Parameter name: empty for a member that has never started.
    package init(id: UInt64, name: String) {
        self.id = id
        self.name = name.isEmpty ? String(id, radix: 16) : name
    }

    var isReachable: Bool { endpoint.value != nil }
}

package struct ZoneFacts: Sendable {
    /// By member ID; empty for a member without `--zone`.
    package var zones: [UInt64: String] = [:]
    /// The voters that responded to another member.
    package var responding: Set<UInt64> = []
    /// The zones that a write must reach; below 2 for any majority.
    package var required = 0
    package var isOverridden = false
    package var isWaiting = false
    package init() {}
}

/// A created keyspace, or a shard.
package struct KeyspaceFacts: Sendable {
    package var group: GroupFacts
    package var replicasWanted: Int
    /// A restore into the running cluster has not opened it yet.
    package var isRestoring = false
    /// The members whose replicas autopilot is to rebuild.
    package var awaitingRebuild: [String] = []
    /// The members whose replicas autopilot cannot rebuild, because their zones have no other member.
    package var withoutSpare: [String] = []

    package init(_ group: GroupFacts, replicasWanted: Int) {
        (self.group, self.replicasWanted) = (group, replicasWanted)
    }

    /// Whether the product creates the keyspace with three replicas in a cluster of any size.
    package static func growsWithCluster(_ name: String) -> Bool {
        name == "terminology" || name.hasPrefix("audit_")
    }

    /// With fewer healthy replicas it is degraded. One that grows with the cluster lacks none while it is on every member.
    ///
    /// - Parameter members: nil if their number is unknown.
    package func replicasExpected(members: Int?) -> Int {
        guard let members, Self.growsWithCluster(group.name) else { return replicasWanted }
        return min(replicasWanted, max(members, group.voters.count))
    }
}

package struct BackupFacts: Sendable {
    package struct Standby: Sendable {
        /// nil until it is loaded.
        package var lagSeconds: Double?
        package var copyAgeSeconds: Double?
        package var delaySeconds: Double = 0
        package var failure: String?
        package init() {}
    }

    /// nil unless the cluster is a standby.
    package var standby: Standby?
    package var isEnabled = false
    /// The cluster was restored, and `backup release` has not been run.
    package var awaitsRelease = false
    package var alarm: String?
    package var pointAgeSeconds: Double?
    package var archiveAgeSeconds: Double?
    /// nil if only the metrics could be read.
    package var fullEverySeconds: Double?
    package var archiveIntervalSeconds: Double?
    package init() {}
}

/// All that the rules look at.
package struct ClusterFacts: Sendable {
    /// The least time between the two scrapes.
    package static let sampleSeconds = 2

    /// Seconds since 1970 on the machine that collected the facts.
    package var now: Double
    /// Without a member list, the members that responded at the given endpoints.
    package var members: [MemberFacts] = []
    /// Why there is no member list.
    package var memberListFailure: String?
    /// Given endpoints that lead to no member of this cluster, each with the reason.
    package var strayEndpoints: [(endpoint: String, reason: String)] = []
    package var zones: Fact<ZoneFacts> = .failure(Unavailable("no member responded"))
    /// Empty if no member reported them.
    package var reportedBuiltInGroups: [GroupFacts] = []
    package var keyspaces: Fact<[KeyspaceFacts]> = .failure(Unavailable("no member responded"))
    package var backup: Fact<BackupFacts> = .failure(Unavailable("no member responded"))
    /// nil without a bucket.
    package var documents: DocumentFacts?
    package var isUpgradeHeld: Fact<Bool> = .failure(Unavailable("no member responded"))
    /// The least amount by which the cluster's time is ahead of this machine's; negative if behind.
    package var clockAheadSeconds: Double?

    package init(now: Double) { self.now = now }

    var voters: [MemberFacts] { members.filter { !$0.isLearner } }
    var scrapes: [MetricSet] { members.compactMap(\.metrics.value) }

    var builtInGroups: [GroupFacts] {
        reportedBuiltInGroups.isEmpty ? [respondingVoters] : reportedBuiltInGroups
    }

    /// Group 0, if every voter that responds were healthy.
    var respondingVoters: GroupFacts {
        let state = zones.value ?? ZoneFacts()
        return GroupFacts(
            "system",
            voters: voters.map {
                GroupFacts.Voter(
                    $0.name, zone: state.zones[$0.id] ?? "", isUp($0) ? .healthy : .unreachable)
            },
            zonesMin: state.isOverridden ? 1 : state.required)
    }

    /// Whether the member responded to the collector or to another member.
    func isUp(_ member: MemberFacts) -> Bool {
        member.isReachable || zones.value?.responding.contains(member.id) == true
    }

    /// - Parameter id: in hexadecimal, as in a metric's `server_id`.
    func name(ofServer id: String) -> String {
        members.first { $0.id == UInt64(id, radix: 16) }?.name ?? id
    }
}
