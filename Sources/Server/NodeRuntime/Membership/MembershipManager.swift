import Consensus
import Logging
import MultiRaft
import NIOCore
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Synchronization
import TransportSecurity

/// Follows and changes the cluster's membership and zone policy, which group 0 stores.
final class MembershipManager: NodeComponent {
    let context: NodeContext
    /// By group, the last ingestion that was logged for delaying a change of replicas.
    let delayingIngestions = Mutex<[GroupID: LogIndex]>([:])
    let proposer: Proposer
    let reads: ReadCoordinator
    let transport: PeerTransport
    let clock: ClusterClock
    let roster: PeerRoster
    let levels: LevelTracker
    let monitor: HealthMonitor
    let directory: DataDirectory
    let directories: MemberDirectories
    let eventLoops: any EventLoopGroup
    /// Called once, on a thread of its own, when this member has been removed.
    let wasRemoved: @Sendable (String) -> Void
    let keeper = MembershipKeeper()
    /// Held while the members' addresses are written to the data directory.
    let addressBook = Mutex(())

    init(
        _ context: NodeContext, proposer: Proposer, reads: ReadCoordinator,
        transport: PeerTransport, clock: ClusterClock, roster: PeerRoster, levels: LevelTracker,
        monitor: HealthMonitor,
        directory: DataDirectory, directories: MemberDirectories, eventLoops: any EventLoopGroup,
        removed: @escaping @Sendable (String) -> Void
    ) {
        self.context = context
        self.proposer = proposer
        self.reads = reads
        self.transport = transport
        self.clock = clock
        self.roster = roster
        self.levels = levels
        self.monitor = monitor
        self.directory = directory
        self.directories = directories
        self.eventLoops = eventLoops
        wasRemoved = removed
    }

    var origin: ClusterOrigin { context.origin }
    var founding: Membership { origin.founding }

    /// A peer remembers another data directory of this member.
    func stopAsForgotten() {
        context.fatal(
            "member \(id) (\(configuration.name)) has started before with another data "
                + "directory than \(directory.path), and cannot safely rejoin without its votes and "
                + "log. Start it with that directory, or "
                + Replacement.steps(for: id))
    }

    /// Tells group 0 who this node is and where clients find it, until it is known there. Members
    /// that have not told yet are listed from the flags, without a name, as etcd lists them.
    func publishMember() async {
        let own = MemberRecord(
            id: id, name: configuration.name, zone: configuration.zone,
            peerURLs: configuration.initialAdvertisePeerURLs.map(\.description),
            clientURLs: configuration.advertiseClientURLs.map(\.description))
        let key = MemberRecord.key(of: id)
        let value = own.encoded()
        let backoff = Backoff(from: .milliseconds(100), to: .seconds(5))
        for failures in 1... {
            // Unchanged: nothing is written, so that restarts do not raise group 0's revision.
            let txn = TxnRequest(
                compares: [Compare(range: .key(key), relation: .equal, target: .value(value))],
                failure: [.put(PutRequest(key: key, value: value))])
            switch await proposer.submit(.operation(.txn(txn)), to: .system) {
            case .success(let outcome):
                guard case .failure(let refusal) = outcome.result else { return }
                logger.error(
                    "failed to register this member: the system keyspace rejected the write: \(ErrorText.describe(refusal))"
                )
            case .failure(.stopping): return
            case .failure(let error):
                logger.info(
                    "failed to register this member in the system keyspace; retrying: \(error)")
            }
            try? await Task.sleep(for: backoff.pause(afterFailures: failures))
        }
    }

    /// All members but those that are leaving, in the order of their ids.
    func members(linearizable: Bool) async -> Result<[MemberRecord], NodeError> {
        let read = await reads.read(.system, linearizable: linearizable) {
            reader throws(RecordReadFailure) in try MembershipRecords.read(reader)
        }
        return read.flatMap(\.self).map { records in
            // One that joined has a list that is newer than what it has applied.
            let known = roster.current
            let membership =
                records.revision >= known.revision
                ? records.membership ?? founding : known.membership
            return membership.staying.map { member in
                let said = records.members.first { $0.id == member.node }
                return MemberRecord(
                    id: member.node, name: said?.name ?? "", zone: said?.zone ?? "",
                    peerURLs: member.addresses, clientURLs: said?.clientURLs ?? [],
                    isLearner: member.role == .learner)
            }
        }
    }

    /// The members of a keyspace's group, as this node's replica has it, with what `members` says of
    /// them.
    func seated(
        _ members: Result<[MemberRecord], NodeError>, in keyspace: KeyspaceID
    ) async -> Result<[MemberRecord], NodeError> {
        guard case .success(let known) = members else { return members }
        let configuration = await mailboxes.withGroups { $0.group(keyspace.group)?.configuration }
        guard let configuration = configuration.flatMap(\.self) else { return .failure(.stopping) }
        let leaving = roster.current.membership
        return .success(
            configuration.members.map { seat in
                var member =
                    known.first { $0.id == seat.node }
                    ?? MemberRecord(
                        id: seat.node, name: "", zone: "",
                        peerURLs: leaving.member(seat.node)?.addresses ?? [], clientURLs: [])
                member.isLearner = configuration.learners.contains(seat.replica)
                return member
            }.sorted { $0.id < $1.id })
    }
}
