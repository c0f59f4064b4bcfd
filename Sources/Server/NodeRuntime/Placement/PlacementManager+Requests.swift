import Logging
import MultiRaft
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import WireProtocol

/// Creating, deleting and listing keyspaces, as operators ask any member to.
extension PlacementManager {
    private static let pollInterval: Duration = .milliseconds(20)

    /// How the groups that a request creates begin.
    private typealias Start = (revision: UInt64, origin: Placement.Origin)

    func report(linearizable: Bool) async -> Result<KeyspaceReport, NodeError> {
        await refresh(linearizable: linearizable, onlyIfNew: true).map { records in
            var report = KeyspaceReport()
            (report.placements, report.shardMaps) = (records.placements, records.shardMaps)
            report.membership = records.cluster.membership ?? membership.founding
            (report.records, report.reachable) = (records.cluster.members, membership.reachable)
            report.quarantined = quarantinedReplicas
            report.health = membership.monitor.health
            return report
        }
    }

    func change(_ request: KeyspaceRequest) async -> Result<Void, EtcdError> {
        let deadline = ContinuousClock.now + context.requestTimeout
        do throws(EtcdError) {
            while true {
                let records = try await currentRecords(for: request, until: deadline)
                // A restore skips the revisions of earlier keyspaces by itself.
                let start: Start =
                    request.creation?.restoring != nil
                    ? (1, .restoring) : (try await startRevision(for: request, records), .writes)
                let (placements, txn) = try granting(request, records, start: start)
                if try await write(txn).mapError({ EtcdError($0) }).get() {
                    for placement in placements {
                        logger.notice(
                            placement.isDeleted ? "keyspace deleted" : "keyspace created",
                            metadata: ["keyspace": "\(placement.name)"])
                    }
                    if case .setReplicas(let keyspace, let count) = request {
                        logger.notice(
                            "replica count set",
                            metadata: ["keyspace": "\(keyspace)", "replicas": "\(count)"])
                    }
                    _ = await refresh(linearizable: false)
                    for placement in placements {
                        await awaitEffect(of: placement, until: deadline)
                    }
                    return .success(())
                }
                guard ContinuousClock.now < deadline else { throw .tooManyRequests }
            }
        } catch {
            return .failure(error)
        }
    }

    /// A member gets no replica before it has registered its zone. In a new cluster that follows the first level, so a
    /// request that places replicas waits briefly for the members that are connected.
    private func currentRecords(for request: KeyspaceRequest, until limit: ContinuousClock.Instant)
        async throws(EtcdError) -> PlacementRecords
    {
        var deadline: ContinuousClock.Instant?
        while true {
            let seen = board.changes.count
            let records = try await refresh(linearizable: true).mapError { EtcdError($0) }.get()
            let (cluster, zones) = (records.cluster, records.cluster.zones)
            let isRegistering = (cluster.membership ?? membership.founding).members.contains {
                ($0.role == .voter || $0.isStorage) && zones[$0.node] == nil
                    && membership.monitor.isReachable($0.node)
            }
            deadline = deadline ?? min(limit, .now + context.requestTimeout / 2)
            guard request.addsReplicas, isRegistering, let deadline, .now < deadline,
                !Task.isCancelled
            else { return records }
            await board.changes.wait(after: seen, until: deadline)
        }
    }

    /// For the groups that the request creates: above every revision that their keyspace's name may have had.
    private func startRevision(for request: KeyspaceRequest, _ records: PlacementRecords)
        async throws(EtcdError) -> UInt64
    {
        let name: String
        switch request {
        case .create(let keyspace, _, _, _): name = keyspace.name
        case .createSharded(let map, _, _): name = map.keyspace.name
        case .replace(let old, _):
            return old.groups.compactMap { records.placement(of: $0.group)?.startRevision }.max()
                ?? 1
        case .delete, .endRestore, .setReplicas: return 1
        }
        let read = await membership.reads.read(.system, linearizable: false, isProbe: true) {
            reader throws(RecordReadFailure) in
            try PlacementRecords.mayHaveExisted(name, in: reader)
        }
        let isUsed = try read.mapError { EtcdError($0) }.get()
        // A restored cluster does not know the names that its source has used.
        let isRestored =
            stores[KeyspaceID.default.group].map { $0.restoreProgress.phase != .none } ?? false
        guard isUsed || isRestored else { return 1 }
        return UInt64(
            RevisionJump.target(from: .initial, atMicroseconds: membership.clock.now()).rawValue)
    }

    /// - Returns: the placements that are created or deleted, and the write.
    private func granting(
        _ request: KeyspaceRequest, _ records: PlacementRecords, start: Start
    ) throws(EtcdError)
        -> ([Placement], TxnRequest)
    {
        let placement: Placement
        switch request {
        case .delete(let keyspace):
            guard keyspace.isPlaced else {
                throw .precondition("keyspace \(keyspace) is built in, and cannot be deleted")
            }
            if let map = records.shardMaps.first(where: { $0.keyspace.name == keyspace.name }) {
                return try replacing(
                    map, with: nil, allowsFewer: false, start: start, records)
            }
            guard let found = records.placement(of: keyspace.group), found.name == keyspace.name
            else {
                throw .unknownKeyspace(keyspace.name)
            }
            placement = found.deleted()
        case .endRestore(let keyspace, let keeps):
            var own = records.placements.filter {
                $0.keyspace.whole.name == keyspace.name && !$0.isDeleted
            }
            guard !own.isEmpty else { throw .unknownKeyspace(keyspace.name) }
            guard keeps else {
                guard own.allSatisfy({ $0.origin == .restoring }) else {
                    throw .precondition("keyspace \(keyspace) may serve the restored data already")
                }
                return try granting(.delete(keyspace), records, start: start)
            }
            for index in own.indices where own[index].origin == .restoring {
                own[index].origin = .restored
            }
            return ([], records.writing(nil, over: nil, with: own))
        case .setReplicas(let keyspace, let count):
            return ([], try settingReplicas(of: keyspace, to: count, records))
        case .create(let keyspace, let replicas, let allowsFewer, _):
            try checkFree(keyspace, records)
            placement = try placing(
                keyspace, replicas: replicas, allowsFewer: allowsFewer,
                start: start, records)
        case .createSharded(let map, let allowsFewer, _):
            try checkFree(map.keyspace, records)
            return try replacing(
                nil, with: map, allowsFewer: allowsFewer, start: start, records)
        case .replace(let old, let new):
            guard records.shardMaps.contains(old) else { throw .shardMapChanged }
            guard
                !old.groups.contains(where: {
                    records.placement(of: $0.group)?.origin == .restoring
                })
            else {
                throw .precondition(
                    "keyspace \(old.keyspace) is being restored; its shards cannot change yet")
            }
            // Only a standby gets shards that were no targets of a split or merge. It loads them from the archive.
            let isLoaded: Bool = new.shards.contains {
                !old.groups.contains(new.keyspace.shard($0.number))
            }
            return try replacing(
                old, with: new, allowsFewer: isLoaded, start: isLoaded ? (1, .restored) : start,
                records)
        }
        return ([placement], records.writing(placement, addsReplicas: !placement.isDeleted))
    }

    private func settingReplicas(
        of keyspace: KeyspaceID, to count: Int, _ records: PlacementRecords
    )
        throws(EtcdError) -> TxnRequest
    {
        guard keyspace.isPlaced else {
            throw .precondition(
                "keyspace \(keyspace) is built in, and has a replica on every voter; add or remove voters instead"
            )
        }
        var own = records.placements.filter {
            $0.keyspace.whole.name == keyspace.name && !$0.isDeleted
        }
        guard let before = own.first?.replicasWanted else { throw .unknownKeyspace(keyspace.name) }
        guard !own.contains(where: { $0.origin == .restoring }) else {
            throw .precondition(
                "keyspace \(keyspace) is being restored; its replica count cannot change yet")
        }
        let planner = planner(records)
        if count > before, case let found = planner.nodes(forNew: count).count,
            found < count
        {
            throw Self.tooFewMembers(found, for: count)
        }
        // A group does not remove a voter that its zone rule needs, so the change would never end.
        if let zones = (records.cluster.membership ?? membership.founding).zonePolicy.zonesMin,
            count < before, count < Int(zones)
        {
            throw .precondition(
                "writes must reach \(zones) zones, so keyspace \(keyspace) needs at least as many replicas; see spinectl zones require"
            )
        }
        for index in own.indices {
            let safety = planner.safety(of: own[index])
            if count < before,
                case .voters(let running, let needed) = safety.shortfall(shrinkingTo: count)
            {
                throw .precondition(
                    "keyspace \(own[index].name) has \(running) of \(safety.voters.count) replicas running, and needs \(needed) to go down to \(count); start the missing members first"
                )
            }
            own[index].replicasWanted = count
        }
        let old = records.shardMaps.first { $0.keyspace.name == keyspace.name }
        var new = old
        new?.replicas = count
        return records.writing(new, over: old, with: own)
    }

    private static func tooFewMembers(_ found: Int, for replicas: Int) -> EtcdError {
        .precondition(
            "\(replicas) replicas need as many running voters or storage members that are not drained, and there are \(found)"
        )
    }

    private func replacing(
        _ old: ShardMap?, with new: ShardMap?, allowsFewer: Bool, start: Start,
        _ records: PlacementRecords
    )
        throws(EtcdError) -> ([Placement], TxnRequest)
    {
        let (before, after) = (old?.groups ?? [], new?.groups ?? [])
        var planned = records
        var changed = before.filter { !after.contains($0) }.compactMap {
            records.placement(of: $0.group)?.deleted()
        }
        let measured = usage.current
        let copied = new.flatMap { map in
            map.targets.isEmpty
                ? nil
                : map.sources.reduce(0) {
                    $0 + measured.measuredBytes(of: map.keyspace.shard($1.number).group)
                }
        }
        for shard in after where !before.contains(shard) {
            try checkFree(shard, planned)
            let placement = try placing(
                shard, replicas: new?.replicas ?? 0, allowsFewer: allowsFewer,
                start: start, copying: copied, planned)
            planned.placements.append(placement)
            changed.append(placement)
        }
        return (changed, records.writing(new, over: old, with: changed))
    }

    private func checkFree(_ keyspace: KeyspaceID, _ records: PlacementRecords) throws(EtcdError) {
        if let map = records.shardMaps.first(where: { $0.keyspace == keyspace }),
            map.keyspace.name != keyspace.name
        {
            throw .precondition(
                "the name \(keyspace) has the same hash as keyspace \(map.keyspace); choose another"
            )
        }
        guard keyspace.isPlaced, !records.shardMaps.contains(where: { $0.keyspace == keyspace })
        else {
            throw .precondition("keyspace \(keyspace) exists already")
        }
        if let other = records.placement(of: keyspace.group) {
            throw Self.conflict(keyspace, with: other)
        }
        if let shard = records.placements.first(where: { $0.keyspace.whole.name == keyspace.name })
        {
            throw Self.conflict(shard.keyspace, with: shard)
        }
    }

    private func placing(
        _ keyspace: KeyspaceID, replicas: Int, allowsFewer: Bool, start: Start,
        copying bytes: UInt64? = nil, _ records: PlacementRecords
    )
        throws(EtcdError) -> Placement
    {
        let limit = Placement.keyspacesMax
        guard records.placements.count < limit else {
            throw .precondition(
                "a cluster can have at most \(limit) created keyspaces, shards and partitions")
        }
        let nodes = try nodes(forNew: replicas, copying: bytes, records)
        guard nodes.count >= (allowsFewer ? 1 : replicas) else {
            throw Self.tooFewMembers(nodes.count, for: replicas)
        }
        var placement = Placement(
            name: keyspace.name, group: keyspace.group, on: nodes, wanted: replicas,
            revision: records.revision)
        (placement.startRevision, placement.origin) = start
        return placement
    }

    /// - Parameter bytes: of the shards that a split or merge copies. A member may get all of them.
    private func nodes(forNew count: Int, copying bytes: UInt64?, _ records: PlacementRecords)
        throws(EtcdError) -> [NodeID]
    {
        guard let bytes else { return planner(records).nodes(forNew: count) }
        do throws(PlacementPlanner.Shortage) {
            return try planner(records).nodes(forNew: count, copying: bytes)
        } catch {
            let name =
                records.cluster.members.first { $0.id == error.node }?.name ?? "\(error.node)"
            throw .precondition(
                "the copy needs \((bytes >> 20) + 1) MiB of free space, and member \(name) can spare "
                    + "\(error.spareBytes >> 20) MiB; free disk space, raise the quota or add a storage member"
            )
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

extension KeyspaceRequest {
    fileprivate var addsReplicas: Bool {
        switch self {
        case .create, .createSharded, .setReplicas: true
        case .delete, .endRestore, .replace: false
        }
    }
}
