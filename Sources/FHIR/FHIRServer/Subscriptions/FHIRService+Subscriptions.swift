import AccessModel
import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore

extension KeptResource {
    var switchesSubscriptionOn: Bool {
        type == "Subscription" && ["requested", "active"].contains(tree["status"]?.string)
    }
}

extension FHIRService {
    /// By id. A plain base counts as its own only partition.
    func subscriptionCursors(in partition: Int) async throws(FHIRFailure) -> [String:
        Record]
    {
        let scan = ScanCall(prefixes: [SubscriptionCursor.prefix])
        let records: [Record]
        do {
            records =
                try await settings.partitioned == nil
                ? scan.run(on: self) : call(scan, in: partition)
        } catch {
            throw FHIRFailure(wrapping: error)
        }
        return Dictionary(
            records.map {
                (
                    String(
                        decoding: $0.key.dropFirst(SubscriptionCursor.prefix.count), as: UTF8.self),
                    $0
                )
            }
        ) { first, _ in first }
    }

    /// Gives this partition a cursor for each that the first has. Its worker deletes it.
    func adoptSubscriptions() async throws(FHIRFailure) {
        guard let own = settings.partition, own != PartitionLayout.first else { return }
        let wanted = try await subscriptionCursors(in: PartitionLayout.first).compactMapValues(
            SubscriptionCursor.init)
        guard !wanted.isEmpty else { return }
        let present = try await subscriptionCursors(in: own)
        for (id, cursor) in wanted
        where present[id].flatMap(SubscriptionCursor.init)?.epoch ?? .none < cursor.epoch
            && cursor.starts.count >= own
        {
            let put = SubscriptionCursor.put(
                id, base: cursor.base, position: .first(of: cursor.starts[own - 1].next),
                epoch: cursor.epoch)
            let unchanged = present[id].map { Precondition.version($0.modRevision) } ?? .absent
            _ = try await alone.execute(
                TxnRequest(compares: unchanged.compares(put.key), success: [.put(put)]))
        }
    }

    private func checkSubscriber(to topic: SubscriptionTopic, base: String) throws {
        guard
            access.grant.isUnrestricted
                || access.grant.services.subscriptionRights.contains(topic.right)
        else {
            throw FHIRFailure.insufficientScope(
                "These events need the scope or role \(topic.right)")
        }
        // A leader of an earlier release would deliver nothing.
        try ResourceStore(service: self, base: base).requireLevelThree()
    }

    /// Rejects the Subscriptions that are to be active and cannot be served.
    func checkSubscriptions(_ resources: [KeptResource], _ request: FHIRRequest)
        async throws(FHIRFailure)
    {
        let subscriptions = resources.filter(\.switchesSubscriptionOn)
        guard !subscriptions.isEmpty else { return }
        try await withView(base: request.base) { view in
            for resource in subscriptions {
                do {
                    let hook = try RestHook(resource.tree, settings)
                    if let topic = hook.topic {
                        try checkSubscriber(to: topic, base: request.base)
                    } else {
                        try access.require(.some(.search, of: hook.type))
                        _ = try hook.search(in: view)
                    }
                } catch let failure as FHIRFailure {
                    throw resource.located(failure)
                }
            }
        }
    }
}

extension WriteSet {
    var switchesSubscriptionOn: Bool { resources.contains(where: \.switchesSubscriptionOn) }

    /// The ids of the Subscriptions that lose their cursors. The status `error` changes nothing.
    var subscriptionsSwitchedOff: [String] {
        let deleted: [String] = deletions.compactMap { ResourceKey($0) }.filter {
            $0.type == "Subscription"
        }.map(\.id)
        return deleted
            + resources.filter {
                $0.type == "Subscription" && !$0.switchesSubscriptionOn
                    && $0.tree["status"]?.string != "error"
            }.map(\.id)
    }

    /// Creates and deletes cursors in the transaction that switches their Subscriptions on and off, so that no later
    /// change is missed. An update of a Subscription that is on keeps its cursor.
    func cursorOperations(base: String, starts: [Revision]) -> [Operation] {
        var operations: [Operation] = subscriptionsSwitchedOff.map {
            .deleteRange(SubscriptionCursor.deletion($0))
        }
        for resource in resources where resource.switchesSubscriptionOn {
            let start = SubscriptionCursor.put(
                resource.id, base: base, position: nil, starts: starts)
            operations.append(
                .txn(
                    TxnRequest(
                        compares: Precondition.absent.compares(start.key), success: [.put(start)])))
        }
        return operations
    }
}
