import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore

/// The steps that depend on how a base is stored. A plain base is one partition without a directory, whose replica is on
/// this member. A `PartitionedBase` keeps a directory and sends calls, even if it has only one partition.
///
/// Invariants:
/// 1. A database keeps its layout. A moved base gets a new incarnation.
/// 2. `apply` gets only guards of its own kind of base (`WriteGuard`, invariant 1).
extension Database {
    var layout: PartitionLayout { settings.partitioned?.layout ?? PartitionLayout(count: 1) }
    /// Tells a base from an earlier one of the same name. It is 0 for a plain base.
    var incarnation: UInt64 { settings.partitioned?.incarnation ?? 0 }
    /// Whether a view reads the whole base from one replica, with one index and at one revision.
    var hasWholeViews: Bool { settings.partitioned == nil }
    /// nil if members read the definitions from their own replica.
    var definitionLease: DefinitionLease? { settings.partitioned?.definitions }
    /// nil if the base's only partition keeps it.
    var linkWatch: LinkWatch? { settings.partitioned?.links }

    /// This member's replica of a partition; nil if it has none.
    func replica(of partition: Int, for kind: PartitionCallKind? = nil) async -> Partition? {
        guard let base = settings.partitioned else { return replica }
        guard case .here(let records, let caches) = await base.locate(partition, true, for: kind)
        else {
            return nil
        }
        return Partition(db: self, number: partition, records: records, caches: caches)
    }

    // MARK: Reads that disregard the scopes and the policy

    /// - Parameter unlessHolding: gives nil if the group has recovery holds or the database a shared moment, which only a
    ///   view applies.
    func record(
        _ key: Bytes, at snapshot: PartitionSnapshot = PartitionSnapshot(),
        unlessHolding: Bool = false
    ) async throws(FHIRFailure) -> Record? {
        if hasWholeViews {
            guard unlessHolding else {
                return try await replica.record(key, at: snapshot.revisions[PartitionLayout.first])
            }
            return try await replica.withReader(isBrief: FHIRContext.isOnLoop) { reader in
                let record: Record? =
                    try HoldMarker(in: reader)?.concerns(key) == true ? nil : reader.record(key)
                return (record, record?.value.count ?? 0)
            }
        }
        if unlessHolding, sharedMoment != nil { return nil }
        // Most keys are at their home, which saves two runs of a view.
        let home: Int = layout.directory(of: key).partition
        let reply: Lookup.Reply = try await call(
            LookupCall(lookups: [.record(key)], revision: snapshot.revisions[home]), in: home
        ).replies[0]
        guard let holders = reply.elsewhere[""], !holders.isEmpty else {
            return unlessHolding && reply.hasHolds ? nil : reply.versions.first?.content
        }
        let calls: [(Int, LookupCall)] = holders.map {
            ($0, LookupCall(lookups: [.record(key)], revision: snapshot.revisions[$0]))
        }
        return try await call(Dictionary(uniqueKeysWithValues: calls)).values.flatMap {
            unlessHolding && $0.replies[0].hasHolds ? [] : $0.replies[0].versions
        }.first?.content
    }

    package func lastVersion(of key: Bytes, before: Revision? = nil) async throws(FHIRFailure)
        -> RecordVersion?
    {
        guard hasWholeViews else {
            return try await withView { try $0.lastVersion(of: key, before: before) }
        }
        do {
            return try await replica.records.history(of: key, limit: 1, before: before).first
        } catch {
            throw FHIRFailure(error)
        }
    }

    // MARK: Writes

    /// The ids belong to the partition that will most likely take these resources.
    package func newIDs(for resources: @autoclosure () -> [JSONValue]) -> NewIDs {
        guard let layout = settings.partitioned?.layout else { return NewIDs(next: newID) }
        // A bundle's patient shows in its first entries, or is created by it.
        let names: [String] = resources().prefix(4).compactMap(\.object).compactMap { tree in
            tree["resourceType"] == "Patient"
                ? PatientMentions.numbers(of: tree).min() : Filing(tree).subjects.min()
        }
        let partition: Int = layout.home(of: names.first ?? newID())
        return NewIDs { layout.id(like: newID(), in: partition) }
    }

    /// The member's copy, which the write must confirm.
    func uniqueParameters() async throws(FHIRFailure) -> UniqueParameters {
        guard let definitionLease else { return settings.caches.uniqueParameters }
        return UniqueParameters(try await definitionLease.current(self))
    }

    /// The revision of `UniqueParameters.markerKey` after a failed write.
    func uniqueMarker() async throws(FHIRFailure) -> Revision? {
        guard hasWholeViews else {
            return try await record(UniqueParameters.markerKey)?.modRevision
        }
        return try await withView(linearizable: false) {
            try settings.caches.uniqueParameters(in: $0).marker
        }
    }

    /// Applies the writes atomically. The results start with those of the deletions and the resources.
    func apply(_ writes: WriteSet, base: String) async throws(FHIRFailure) -> AppliedTxn {
        guard hasWholeViews else {
            return try await PartitionedWrite(db: self).apply(writes, base: base)
        }
        // `WriteSet.call` would leave out such a guard, and the write could then store a duplicate.
        precondition(
            writes.guards.allSatisfy(\.byPartition.isEmpty),
            "a write to a plain base has a guard from a partitioned base")
        var call: WriteCall = writes.call(self, base: base)
        call.txn.success += writes.liftedHolds.map(\.deletion)
        if !writes.separations.isEmpty {
            call.txn.success += writes.separationPuts(in: layout).map(\.put)
        }
        return try await replica.run(call)
    }

    /// Writes the server's own records, which the first partition holds.
    package func execute(_ txn: TxnRequest) async throws(FHIRFailure) -> AppliedTxn {
        if hasWholeViews { return try await replica.execute(txn) }
        return try await call(WriteCall(txn: txn), in: PartitionLayout.first)
    }

    /// Returns when no member uses a definition that has been erased.
    func retireErasedDefinitions() async throws(FHIRFailure) {
        guard definitionLease != nil else { return }
        let change = PutRequest(key: DefinitionLease.changeKey, value: [])
        _ = try await execute(TxnRequest(success: [.put(change)]))
        await outlastDefinitionLeases()
    }

    /// nil if the cursor's `createRevision` serves as its epoch.
    func storedEpoch(of cursor: SubscriptionCursor) -> Revision? {
        hasWholeViews ? nil : cursor.epoch
    }
}
