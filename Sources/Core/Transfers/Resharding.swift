import Primitives
import RecordModel
import Transactions

/// What splitting and merging need of the cluster. Calls block.
package protocol ShardCluster {
    /// A linearizable read; nil once the keyspace is deleted.
    func map() throws -> ShardMap?
    /// Compare-and-swap. It creates and deletes the shards' groups as the map lists them.
    func replace(_ old: ShardMap, with new: ShardMap) throws -> Bool
    func shard(_ number: UInt32) -> any TransferParty
    func send(_ call: GroupCall) throws -> TransactionResponse
}

/// Carries out the split or merge in a shard map (docs/decisions/0041-shards-are-replaced.md).
///
/// Invariants:
/// 1. Clients reach a target only once the map lists it. That write commits the change.
/// 2. By then every source is fenced and has no transaction left, and the targets have all its changes and sessions.
/// 3. A source is released only after the map has dropped the change, which can then never commit.
package struct Resharding {
    private let cluster: any ShardCluster
    private let map: ShardMap
    private let id: String
    private var transfers: [Transfer] = []
    private var verifications: [Transfer.Verification] = []

    /// nil if the map has no change in progress.
    package init?(_ map: ShardMap, in cluster: any ShardCluster) {
        guard let id = map.transferID else { return nil }
        self.cluster = cluster
        self.map = map
        self.id = id
    }

    /// Throws if the previous coordinator stopped after the fence. The caller then aborts, because writes must not wait
    /// for another verification.
    package func checkSourcesAreNotFenced() throws {
        for source in map.sources {
            let state = try cluster.shard(source.number).read(.status).state
            guard state.phase == .fenced, state.id == id else { continue }
            throw TransferFailure(
                "the leader of the system keyspace changed while writes were paused")
        }
    }

    /// Copies and verifies, while the sources serve.
    package mutating func prepare() throws {
        (transfers, verifications) = ([], [])
        for target in map.targets {
            let party = cluster.shard(target.number)
            let sources = map.sources.compactMap { source in
                source.keys.intersection(target.keys).map {
                    (party: cluster.shard(source.number), keys: $0)
                }
            }
            var state = try party.read(.status).state
            if state.sequence == 0 {
                state = try Transfer.begin(
                    id, origin: "", sources: sources, target: party, state: state)
            }
            // An earlier coordinator has opened it.
            guard state.phase != .serving else { continue }
            var transfer = try Transfer(
                sources: sources, target: party, state: state, isMirror: false)
            try transfer.renewHolds()
            verifications.append(try transfer.verify())
            transfers.append(transfer)
        }
        try verifyChanges()
    }

    package mutating func verifyChanges() throws {
        for index in verifications.indices {
            try transfers[index].verifyChanges(&verifications[index])
        }
    }

    /// Fences the sources, and lets the targets take their place. Writes pause meanwhile.
    ///
    /// - Returns: false if the change has been aborted, or committed by another coordinator.
    package mutating func commit() throws -> Bool {
        var last: [UInt32: TransferPage] = [:]
        // First while they serve, so that an unavailable shard is noticed before writes pause.
        for source in map.sources { _ = try settled(source.number) }
        for source in map.sources { try fence(cluster.shard(source.number)) }
        for source in map.sources {
            last[source.number] = try settled(source.number)
        }
        // A source that was released in between belongs to a change that is no longer in the map.
        guard last.values.allSatisfy({ $0.state.phase == .fenced && $0.state.id == id }) else {
            return false
        }
        #if PlantedBugs
            if PlantedBug.active == .lastChangesNotCopied { verifications = [] }
        #endif
        try verifyChanges()
        let pages = map.sources.compactMap { last[$0.number] }
        var extras = try pages.map { try TransferExtras(decoding: $0.content[...]) }
        let point = Self.point(of: pages)
        if extras.count == 2 { extras = [extras[0].merging(extras[1], at: point.revision)] }
        for index in transfers.indices {
            while transfers[index].state.phase == .loading {
                try transfers[index].apply(
                    .copy(rows: [], cursor: transfers[index].cursor.encoded, point))
            }
            try transfers[index].open(extras[0])
        }
        let points = last.mapValues { (revision: $0.revision, floor: $0.floor) }
        while let current = try cluster.map(), current.transferID == id {
            if try cluster.replace(current, with: current.completed(points)) { return true }
        }
        return false
    }

    /// Ends the shard's transactions, and reads its extras. A fenced shard begins no new ones.
    private func settled(_ number: UInt32) throws -> TransferPage {
        let page = try cluster.shard(number).read(.extras)
        guard try TransferExtras(decoding: page.content[...]).closedThrough > 0 else { return page }
        #if PlantedBugs
            if PlantedBug.active == .splitDropsTransactions { return page }
        #endif
        var silent = [number]
        if case .status(let status) = try cluster.send(GroupCall(number, .read(.status))) {
            guard status.overridden.isEmpty else {
                throw TransferFailure(
                    "shard \(number) has a transaction that an operator has aborted; see spinectl doubt list",
                    cause: .shardUnavailable)
            }
            silent = try Settlement(
                of: number, in: map, ending: status.prepared, forgetsThrough: status.lastWrite
            ).run(send: cluster.send)
        }
        guard let other = silent.first else { return try cluster.shard(number).read(.extras) }
        throw TransferFailure(
            "cannot end the transactions of shard \(number): shard \(other) is unavailable",
            cause: .shardUnavailable)
    }

    private func fence(_ source: any TransferParty) throws {
        var state = try source.read(.status).state
        while state.phase != .fenced || state.id != id {
            if state.phase == .fenced {
                guard try cluster.map()?.transferID == id else {
                    throw Transfer.Ended(isOpened: false)
                }
                state = try source.apply(.release, for: state.id, after: state)
            } else {
                state = try source.apply(.fence, for: id, after: state)
            }
        }
    }

    /// Drops the change from the map, and lets its sources serve again.
    package func abort(because reason: String) throws {
        while let current = try cluster.map(), current.transferID == id {
            if try cluster.replace(current, with: current.aborted(because: reason)) { break }
        }
        for source in map.sources {
            try Self.releaseIfOrphaned(source.number, in: cluster)
            cluster.shard(source.number).releaseHold(Transfer.holdName(id))
        }
    }

    /// Releases a shard that an aborted change has left fenced.
    package static func releaseIfOrphaned(_ number: UInt32, in cluster: any ShardCluster) throws {
        let state = try cluster.shard(number).read(.status).state
        #if PlantedBugs
            if PlantedBug.active == .shardReleasedTooEarly, state.phase == .fenced {
                try cluster.shard(number).apply(.release, for: state.id, after: state)
            }
        #endif
        // The map is read second, so the change that fenced the shard cannot be newer than it.
        guard state.phase == .fenced, state.id != TransferState.stepDownID,
            let map = try cluster.map(), map.transferID != state.id,
            map.shards.contains(where: { $0.number == number })
        else { return }
        try cluster.shard(number).apply(.release, for: state.id, after: state)
    }

    /// Revisions continue from the higher source's. The floor is the lower one's, and the map keeps the other's.
    private static func point(of pages: [TransferPage]) -> RestoreCommand.Point {
        var point = pages[0].point
        for other in pages.dropFirst() {
            // A shard without writes has not skipped to its start revision yet.
            if point.revision == .initial { point.skippedRevisions = other.point.skippedRevisions }
            point.revision = max(point.revision, other.revision)
            #if PlantedBugs
                if PlantedBug.active == .mergeTakesOneRevision {
                    point.revision = pages[0].revision
                }
            #endif
            point.compactRevision = max(point.compactRevision, other.point.compactRevision)
            point.historyFloor = min(pages[0].floor, other.floor)
            guard other.revision > .initial else { continue }
            let common = point.skippedRevisions.gaps.flatMap { own in
                other.point.skippedRevisions.gaps.map {
                    SkippedRevisions.Gap(
                        point: max(own.point, $0.point), resumed: min(own.resumed, $0.resumed))
                }
            }
            point.skippedRevisions =
                SkippedRevisions(common.filter { $0.point < $0.resumed }) ?? .none
        }
        return point
    }
}

extension TransferExtras {
    /// A session that one shard has ended has lost responses there, so it ends in the merged shard.
    func merging(_ other: TransferExtras, at revision: Revision) -> TransferExtras {
        var merged = TransferExtras()
        merged.closedThrough = max(closedThrough, other.closedThrough)
        let others = Dictionary(other.sessions.map { ($0.id, $0) }) { first, _ in first }
        for var session in sessions {
            guard let second = others[session.id] else { continue }
            let mark = max(session.answeredThrough, second.answeredThrough)
            session.answeredThrough = mark
            session.responses = session.responses.merging(second.responses) { first, _ in first }
                .filter { $0.key > mark }
            merged.sessions.append(session)
        }
        let ids = Set(merged.sessions.map(\.id))
        // A snapshot that one shard has ended must not serve that shard's keys again.
        let common = Set(metadata.holds.map(\.name)).intersection(other.metadata.holds.map(\.name))
        var holds = metadata.holds.filter { !$0.isForSnapshot || common.contains($0.name) }
        for hold in other.metadata.holds where !hold.isForSnapshot || common.contains(hold.name) {
            if let index = holds.firstIndex(where: { $0.name == hold.name }) {
                holds[index].revision = min(holds[index].revision, hold.revision)
                holds[index].expiry = max(holds[index].expiry, hold.expiry)
            } else if holds.count < RetentionHold.countMax {
                holds.append(hold)
            }
        }
        // They differ only if setting the retention failed halfway.
        let (own, theirs) = (
            metadata.retention ?? .uncompacted, other.metadata.retention ?? .uncompacted
        )
        merged.metadata = KeyspaceMetadata(
            retention: own.keepsAll(of: theirs)
                ? metadata.retention : theirs.keepsAll(of: own) ? theirs : .all,
            holds: holds, leases: metadata.leases.filter { ids.contains($0.id) })
        merged.metadata.merge = KeyspaceMetadata.Merge(revision: revision, microseconds: 0)
        return merged
    }
}
