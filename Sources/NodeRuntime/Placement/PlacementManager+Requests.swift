import Logging
import MultiRaft
import Primitives
import RecordModel
import StoreAPI
import WireProtocol

/// Creating, deleting and listing keyspaces, as operators ask any member to.
extension PlacementManager {
    private static let pollInterval: Duration = .milliseconds(20)

    func report(linearizable: Bool) async -> Result<KeyspaceReport, NodeError> {
        await refresh(linearizable: linearizable).map { records in
            var report = KeyspaceReport()
            report.placements = records.placements
            report.membership = records.cluster.membership ?? membership.founding
            (report.records, report.reachable) = (records.cluster.members, membership.reachable)
            return report
        }
    }

    func change(_ request: KeyspaceRequest) async -> Result<Void, EtcdError> {
        let deadline = ContinuousClock.now + context.requestTimeout
        do throws(EtcdError) {
            while true {
                let records = try await refresh(linearizable: true).mapError { EtcdError($0) }.get()
                let placement = try granting(request, records)
                let txn = records.writing(placement, addsReplicas: !placement.isDeleted)
                if try await write(txn).mapError({ EtcdError($0) }).get() {
                    logger.notice(
                        placement.isDeleted ? "keyspace deleted" : "keyspace created",
                        metadata: ["keyspace": "\(placement.name)"])
                    await awaitEffect(of: placement, until: deadline)
                    return .success(())
                }
                guard ContinuousClock.now < deadline else { throw .tooManyRequests }
            }
        } catch {
            return .failure(error)
        }
    }

    private func granting(_ request: KeyspaceRequest, _ records: PlacementRecords) throws(EtcdError)
        -> Placement
    {
        switch request {
        case .delete(let keyspace):
            guard keyspace.isPlaced else {
                throw .precondition("keyspace \(keyspace) is built in, and cannot be deleted")
            }
            guard let placement = records.placement(of: keyspace.group),
                placement.name == keyspace.name
            else {
                throw .unknownKeyspace(keyspace.name)
            }
            return placement.deleted()
        case .create(let keyspace, let replicas, let allowsFewer):
            guard keyspace.isPlaced else {
                throw .precondition("keyspace \(keyspace) exists already")
            }
            if let other = records.placement(of: keyspace.group) {
                throw Self.conflict(keyspace, with: other)
            }
            guard records.placements.count < Placement.keyspacesMax else {
                throw .precondition(
                    "a cluster can have at most \(Placement.keyspacesMax) created keyspaces")
            }
            let nodes = planner(records).nodes(forNew: replicas)
            guard nodes.count >= (allowsFewer ? 1 : replicas) else {
                throw .precondition(
                    "\(replicas) replicas need as many running voters or storage members that are not drained, and there are \(nodes.count)"
                )
            }
            return Placement(
                name: keyspace.name, group: keyspace.group, on: nodes, wanted: replicas,
                revision: records.revision)
        }
    }

    private static func conflict(_ keyspace: KeyspaceID, with other: Placement) -> EtcdError {
        guard other.name == keyspace.name else {
            return .precondition(
                "the name \(keyspace) has the same hash as keyspace \(other.name); choose another")
        }
        guard other.isDeleted else { return .precondition("keyspace \(keyspace) exists already") }
        let nodes = other.replicas.map { "\($0.node)" }.joined(separator: ", ")
        return .precondition(
            "keyspace \(keyspace) is still being deleted; start or remove the members that have not erased it: \(nodes)"
        )
    }

    /// The change is durable already, so a timeout is no failure.
    private func awaitEffect(of placement: Placement, until deadline: ContinuousClock.Instant) async
    {
        while ContinuousClock.now < deadline,
            case .success(let records) = await refresh(linearizable: false)
        {
            let nodes = records.placement(of: placement.group)?.replicas.map(\.node) ?? []
            let isDone =
                placement.isDeleted
                ? membership.reachable.isDisjoint(with: nodes)
                : !nodes.contains(id) || board.status(of: placement.group)?.leader != nil
            if isDone { return }
            try? await Task.sleep(for: Self.pollInterval)
        }
    }
}
