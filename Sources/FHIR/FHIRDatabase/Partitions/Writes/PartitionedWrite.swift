import AccessModel
import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel

/// Places writes in partitions, and keeps the directory of claims and markers.
struct PartitionedWrite: Sendable {
    let db: Database

    /// Applies the writes atomically. The results start with those of the deletions and the resources.
    func apply(_ writes: WriteSet, base: String) async throws(FHIRFailure) -> AppliedTxn {
        // No part would get such a guard, and the write could then store a duplicate.
        precondition(
            writes.guards.allSatisfy { $0.query == nil && $0.derived.isEmpty },
            "a write to a partitioned base has a guard from a plain base")
        let applied: AppliedTxn = try await db.transact(retries: db.limits.rereadsMax) {
            try await attempt(writes, base: base)
        }
        if applied.result.succeeded, writes.changesDefinitions {
            await db.outlastDefinitionLeases()
        }
        return applied
    }

    /// - Returns: nil if it must be repeated.
    private func attempt(_ given: WriteSet, base: String) async throws -> AppliedTxn? {
        if try await db.partitioned.criteria.waitForTurn(of: given) { return .unsent }
        let placement = try await db.withView {
            try WritePlacement(given, db.layout, in: $0)
        }
        guard try await publish(placement) else { return nil }
        var writes = given
        for (index, old) in given.guards.enumerated() where old.isOutdated(by: placement) {
            guard let new = try await old.renewed?() else { return .unsent }
            writes.guards[index] = new
        }
        let starts = writes.switchesSubscriptionOn ? try await db.currentRevisions() : []
        return try await PartitionTransaction(
            writes, placement, db, base: base, subscriptionStarts: starts
        ).run()
    }

    /// - Throws: a failure with `neededPartition` if the writer should choose other ids.
    private func publish(_ placement: WritePlacement) async throws(FHIRFailure) -> Bool {
        if placement.wantsRenewal {
            var failure = FHIRFailure.contended(attempts: 1)
            failure.neededPartition = placement.main
            throw failure
        }
        return try await publish(claims: placement.claims, markers: placement.markers)
    }

    /// Stores claims, each with the partition that it names, and markers, each with the one that holds it.
    ///
    /// - Parameter keepsClaims: a claim that exists is no conflict.
    /// - Returns: false if one of the keys has been claimed meanwhile.
    @discardableResult func publish(
        claims: [(key: Bytes, partition: Int)], markers: [(partition: Int, key: Bytes)],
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
        for (key, partition) in claims {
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
        if case .put = uniqueFence { return true }
        return (resources.map(\.type) + deletions.compactMap { ResourceKey($0)?.type }).contains(
            where: SharedDefinitions.types.contains)
    }
}

extension WriteGuard {
    /// Whether the write's own claims or markers lead the criteria to a partition in which another write may have a match.
    fileprivate func isOutdated(by placement: WritePlacement) -> Bool {
        directory.contains { range in
            range.end == .single
                ? placement.hasClaim(range.lower)
                : placement.markers.contains { range.contains($0.key) }
        }
    }
}
