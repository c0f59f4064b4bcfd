import AccessModel
import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel

/// Places writes in a partition, and keeps the directory of claims and markers.
struct PartitionedWrite: Sendable {
    let db: Database

    /// Applies the writes as one transaction of one partition.
    func apply(_ writes: WriteSet, base: String) async throws(FHIRFailure) -> AppliedTxn {
        let layout = try db.partitioned.layout

        let exclusions = writes.guards.compactMap(\.exclusion) + writes.exclusions
        return try await db.transact(retries: db.limits.rereadsMax) { () -> AppliedTxn? in
            let placement = try await db.withView {
                try WritePlacement.of(writes, layout, in: $0)
            }
            guard let placement else { return .unsent }
            let partition = placement.partition
            if placement.hasStrayIDs, writes.mayRenew {
                var failure = FHIRFailure.contended(attempts: 1)
                failure.neededPartition = partition
                throw failure
            }
            if try await publish(
                claims: placement.unclaimed, markers: placement.markers, for: partition)
            {
                switch try await Fencing(db: db).acquire(exclusions, for: partition) {
                case .outdated: return .unsent
                case .contended: break
                case .held(let fences):
                    var local = writes
                    (local.compares, local.observed) = (
                        writes.compares + fences.compares, placement.observed
                    )
                    local.records += fences.puts
                    local.guards = writes.guards.compactMap { $0.byPartition[partition] }
                    let starts =
                        writes.switchesSubscriptionOn ? try await db.currentRevisions() : []
                    let applied = try await db.call(
                        local.call(db, base: base, subscriptionStarts: starts), in: partition)
                    if applied.result.succeeded, writes.changesDefinitions {
                        await db.outlastDefinitionLeases()
                    }
                    if applied.result.succeeded { return applied }
                    guard try await Fencing(db: db).hasLost(fences, in: partition) else {
                        return applied
                    }
                }
            }
            return nil
        }
    }

    /// Stores the claims and markers of a partition's keys.
    ///
    /// - Parameter keepsClaims: a claim that exists is no conflict.
    /// - Returns: false if one of the keys has been claimed meanwhile.
    @discardableResult func publish(
        claims: [Bytes], markers: [(partition: Int, key: Bytes)], for partition: Int,
        keepsClaims: Bool = false
    ) async throws(FHIRFailure) -> Bool {
        let base = try db.partitioned
        var txns: [Int: TxnRequest] = [:]
        func add(_ key: Bytes, _ value: Bytes, to holder: Int, mayExist: Bool) {
            let create = TxnRequest(
                compares: Precondition.absent.compares(key),
                success: [.put(PutRequest(key: key, value: value))])
            txns[holder, default: TxnRequest(success: [])].success +=
                mayExist ? [.txn(create)] : create.success
            if !mayExist { txns[holder]?.compares += create.compares }
        }
        for key in claims {
            add(
                PartitionLayout.claimKey(key), Bytes("\(partition)".utf8),
                to: base.layout.directory(of: key).partition, mayExist: keepsClaims)
        }
        let new: [Bytes: Int] = Dictionary(
            markers.filter { !base.knows(marker: $0.key) }.map { ($0.key, $0.partition) }
        ) { $1 }
        for (key, holder) in new { add(key, [], to: holder, mayExist: true) }
        guard try await db.prepare(txns).isEmpty else { return false }
        base.stored(markers: Array(new.keys))
        return true
    }

}

extension WriteSet {
    fileprivate var changesDefinitions: Bool {
        (resources.map(\.type) + deletions.compactMap { ResourceKey($0)?.type }).contains(
            where: SharedDefinitions.types.contains)
    }
}
