import AccessModel
import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel

extension FHIRService {
    /// A service whose new ids belong to the partition that will most likely take these resources.
    func naming(_ resources: @autoclosure () -> [JSONValue]) -> FHIRService {
        guard let layout = settings.partitioned?.layout else { return self }
        // A bundle's patient shows in its first entries, or is created by it.
        let names: [String] = resources().prefix(4).compactMap(\.object).compactMap { tree in
            tree["resourceType"] == "Patient"
                ? PatientMentions.numbers(of: tree).min() : RoutingNames(of: tree).patients.min()
        }
        return naming(in: layout.home(of: names.first ?? newID()))
    }

    func naming(in partition: Int) -> FHIRService {
        guard let layout = settings.partitioned?.layout else { return self }
        var service = self
        service.newID = { [newID] in layout.id(like: newID(), in: partition) }
        return service
    }

    /// Patients' bundles often repeat a practitioner, who is in the partition of the first. Such a PUT writes nothing.
    ///
    /// - Returns: nil if the transaction has none.
    func keepingUnchanged(_ writes: WriteSet, _ steps: [TransactionPlan.Step])
        async throws(FHIRFailure) -> [TransactionPlan.Step]?
    {
        guard settings.partitioned != nil,
            writes.resources.contains(where: { !RecordTypes.shared.contains($0.type) })
        else { return nil }
        let shared = writes.resources.filter {
            $0.method == .put && !$0.hasNewID && RecordTypes.shared.contains($0.type)
                && !isConfined(.update, $0.type)
        }
        guard !shared.isEmpty else { return nil }
        let unchanged: [Int?: Record] = try await withView { view in
            var found: [Int?: Record] = [:]
            for resource in shared {
                if let stored = try view.record(resource.key), stored.value == resource.put.value {
                    found[resource.entry] = stored
                }
            }
            return found
        }
        guard !unchanged.isEmpty else { return nil }
        return steps.map { step in
            guard let record = unchanged[step.entry] else { return step }
            var kept = step
            (kept.action, kept.compares) = (
                .keep(record), Precondition.version(record.modRevision).compares(record.key)
            )
            // Another client may just have written the same content, such as a booked Slot.
            guard step.compares.allSatisfy(kept.compares.contains) else { return step }
            return kept
        }
    }

    /// Applies the writes as one transaction of one partition.
    func applyInPartition(_ writes: WriteSet, base: String) async throws(FHIRFailure) -> AppliedTxn
    {
        let layout = try partitioned.layout
        let names = writes.resources.map { RoutingNames(of: $0.tree) }
        let exclusions = writes.guards.compactMap(\.exclusion) + writes.exclusions
        var attempts = 0
        while true {
            let placement = try await withView {
                try WritePlacement(writes, names: names, layout, in: $0)
            }
            let partition = placement.partition
            if placement.hasStrayIDs, writes.mayRenew {
                var failure = conflict()
                failure.neededPartition = partition
                throw failure
            }
            if try await publish(
                claims: placement.unclaimed, markers: placement.markers, for: partition)
            {
                switch try await acquire(exclusions, for: partition) {
                case .outdated: return .unsent
                case .contended: break
                case .held(let fences):
                    var local = writes
                    local.compares = placement.compares + fences.compares
                    local.records += fences.puts
                    local.guards = writes.guards.compactMap { $0.byPartition[partition] }
                    let starts = writes.switchesSubscriptionOn ? try await currentRevisions() : []
                    let applied = try await call(
                        transaction(local, base: base, subscriptionStarts: starts), in: partition)
                    if applied.result.succeeded, writes.changesDefinitions {
                        await outlastDefinitionLeases()
                    }
                    if applied.result.succeeded { return applied }
                    guard try await hasLost(fences, in: partition) else { return applied }
                }
            }
            try await backOff(&attempts)
        }
    }

    func outlastDefinitionLeases() async {
        // Cancellation means that nobody waits for the response.
        try? await Task.sleep(for: settings.partitioned?.definitions.lease ?? .zero)
    }

    /// Of all partitions, in their order.
    func currentRevisions() async throws(FHIRFailure) -> [Revision] {
        try await call(LookupCall(lookups: []), inEach: partitioned.layout.all).sorted {
            $0.key < $1.key
        }.map(\.value.revision)
    }

    /// Stores the claims and markers of a partition's keys.
    ///
    /// - Parameter keepsClaims: a claim that exists is no conflict.
    /// - Returns: false if one of the keys has been claimed meanwhile.
    @discardableResult func publish(
        claims: [Bytes], markers: [(partition: Int, key: Bytes)], for partition: Int,
        keepsClaims: Bool = false
    ) async throws(FHIRFailure) -> Bool {
        let base = try partitioned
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
        guard try await prepare(txns).isEmpty else { return false }
        base.stored(markers: Array(new.keys))
        return true
    }

    /// Applies transactions that precede a request's own, so an unknown outcome is harmless.
    ///
    /// - Returns: the partitions in which a compare has failed.
    @discardableResult func prepare(_ txns: [Int: TxnRequest]) async throws(FHIRFailure) -> [Int] {
        do {
            return try await call(txns.mapValues { WriteCall(txn: $0) }).filter {
                !$1.result.succeeded
            }.map(\.key)
        } catch {
            throw error.status == 504
                ? FHIRFailure(.unavailable(reason: "a partition did not respond in time")) : error
        }
    }
}

extension WriteSet {
    fileprivate var changesDefinitions: Bool {
        (resources.map(\.type) + deletions.compactMap { ResourceKey($0)?.type }).contains(
            where: SharedDefinitions.types.contains)
    }
}
