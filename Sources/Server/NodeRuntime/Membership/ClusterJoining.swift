import Logging
import MultiRaft
import NIOCore
import PeerProtocol
import Primitives
import WireProtocol

/// etcd's way into a running cluster: an operator adds the member, then it is started with an empty
/// directory and `--initial-cluster-state existing`, and learns from the others who it is.
package enum ClusterJoining {
    /// A member that was added a moment ago is not known to all others yet.
    private static let patience: Duration = .seconds(15)

    /// - Returns: nil when there is nobody to be asked: the node founds its cluster, or has data.
    package static func run(
        _ configuration: NodeConfiguration, eventLoops: any EventLoopGroup, logger: Logger
    ) async throws(ConfigurationError) -> ClusterOrigin? {
        guard configuration.joinsExisting, !RejoinMark.exists(in: configuration.dataDirectory),
            try ClusterOrigin.read(in: configuration.dataDirectory) == nil
        else { return nil }
        let own = configuration.initialAdvertisePeerURLs
        let others = configuration.initialCluster.flatMap(\.peerURLs).filter { !own.contains($0) }
        guard !others.isEmpty else {
            throw ConfigurationError(
                "--initial-cluster-state existing: --initial-cluster names no other member; "
                    + "use the value that \"etcdctl member add\" printed")
        }
        let deadline = ContinuousClock.now + patience
        while true {
            let rosters = await RosterQuery.ask(
                others, security: configuration.peerSecurity?.client, on: eventLoops, logger: logger
            )
            if configuration.refusesEncryptedCluster, rosters.contains(where: \.isEncrypted) {
                throw .lacksKey
            }
            let found = rosters.max { $0.revision < $1.revision }
            if let found, let member = member(of: found, at: own) {
                guard !found.started.contains(member.node) else { throw hasStarted(member.node) }
                logger.notice(
                    "joining",
                    metadata: ["cluster": "\(found.cluster)", "member": "\(member.node)"])
                return ClusterOrigin(
                    joining: found, as: member.node, name: configuration.name)
            }
            guard ContinuousClock.now < deadline else {
                throw found == nil ? unreachable(others) : notAdded(own)
            }
            try? await Task.sleep(for: .milliseconds(200))
        }
    }

    private static func member(of roster: ClusterRoster, at own: [HostPort]) -> ClusterMember? {
        roster.membership.staying.first { member in
            PeerTransport.Peer(member)?.addresses.contains(where: own.contains) ?? false
        }
    }

    private static func list(_ urls: [HostPort]) -> String {
        urls.map(\.description).joined(separator: ",")
    }

    private static func unreachable(_ others: [HostPort]) -> ConfigurationError {
        ConfigurationError(
            "--initial-cluster-state existing: no member responded at \(list(others)); check "
                + "that these are the peer URLs of running members")
    }

    private static func notAdded(_ own: [HostPort]) -> ConfigurationError {
        ConfigurationError(
            "--initial-cluster-state existing: the cluster has no member with the peer URL "
                + "\(list(own)); add it first: etcdctl member add NAME --peer-urls=\(list(own))")
    }

    private static func hasStarted(_ member: NodeID) -> ConfigurationError {
        ConfigurationError(
            "--initial-cluster-state existing: member \(member) has started before with "
                + "another data directory, and cannot safely rejoin without its votes and log. Start "
                + "it with that directory, or "
                + Replacement.steps(for: member))
    }
}
