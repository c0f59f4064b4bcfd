import AccessModel
import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore

/// What the component that delivers notifications requires of a Subscription that is switched on.
package struct SubscriptionRules: Sendable {
    package typealias Check = @Sendable (JSONObject, SearchView) throws -> Void

    package let countMax: Int
    package let countPerCallerMax: Int
    private let checkServable: Check
    /// The criteria of the Subscriptions that only a handshake makes active.
    private let topic: String?

    package init(
        countMax: Int, countPerCallerMax: Int, topic: String? = nil,
        checkServable: @escaping Check
    ) {
        self.topic = topic
        (self.countMax, self.countPerCallerMax, self.checkServable) = (
            countMax, countPerCallerMax, checkServable
        )
    }

    /// Whatever a client has changed, the endpoint must accept a handshake before it gets further events.
    func requestHandshake(for subscription: inout KeptResource) {
        let tree: JSONObject = subscription.tree
        guard let topic, tree["criteria"]?.string == topic,
            ["active", "error"].contains(tree["status"]?.string)
        else { return }
        subscription.tree["status"] = "requested"
    }

    package func check(_ resources: [KeptResource], base: String, _ db: Database)
        async throws(FHIRFailure)
    {
        let subscriptions = resources.filter(\.switchesSubscriptionOn)
        guard !subscriptions.isEmpty else { return }
        try await db.withView(base: base) { view in
            for resource in subscriptions {
                do { try checkServable(resource.tree, view) } catch let failure as FHIRFailure {
                    throw resource.located(failure)
                }
            }
        }
    }
}

extension KeptResource {
    var switchesSubscriptionOn: Bool {
        type == "Subscription" && ["requested", "active"].contains(tree["status"]?.string)
    }
}

extension Database {
    /// By id.
    func subscriptionCursors(in partition: Int) async throws(FHIRFailure) -> [String:
        Record]
    {
        let records = try await call(ScanCall(prefixes: [SubscriptionCursor.prefix]), in: partition)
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

}

extension Partition {
    /// The other partitions have only cursors.
    package var storesSubscriptions: Bool { number == PartitionLayout.first }

    /// Gives this partition a cursor for each that the first has. Its worker deletes it.
    package func adoptSubscriptions() async throws(FHIRFailure) {
        guard number != PartitionLayout.first else { return }
        let wanted = try await db.subscriptionCursors(in: PartitionLayout.first).compactMapValues(
            SubscriptionCursor.init)
        guard !wanted.isEmpty else { return }
        let present = try await db.subscriptionCursors(in: number)
        for (id, cursor) in wanted
        where present[id].flatMap(SubscriptionCursor.init)?.epoch ?? .none < cursor.epoch
            && cursor.starts.count >= number
        {
            let start = ChangePlace(
                .first(of: cursor.starts[number - 1].next),
                at: HybridTimestamp(microseconds: UInt64(clamping: cursor.place.began)))
            let put = SubscriptionCursor.put(
                id, base: cursor.base, place: start, epoch: cursor.epoch)
            let unchanged = present[id].map { Precondition.version($0.modRevision) } ?? .absent
            _ = try await execute(
                TxnRequest(compares: unchanged.compares(put.key), success: [.put(put)]))
        }
    }

    /// Stores this partition's place. Other partitions write the first one's cursor too, when they number events.
    ///
    /// - Returns: false if the cursor has been created again, or has another place.
    package func move(
        cursorOf id: String, created: Revision, from stored: ChangePlace, to place: ChangePlace
    ) async throws(FHIRFailure) -> Bool {
        try await db.transact(retries: db.limits.rereadsMax) { () -> Bool? in
            guard let record = try await record(SubscriptionCursor.key(id)),
                let cursor = SubscriptionCursor(record), record.createRevision == created,
                cursor.place.equals(stored)
            else { return false }
            let put = SubscriptionCursor.put(
                id, base: cursor.base, place: place, starts: cursor.starts,
                epoch: db.storedEpoch(of: cursor), events: cursor.events)
            let txn = TxnRequest(
                compares: Precondition.version(record.modRevision).compares(record.key),
                success: [.put(put)])
            return try await execute(txn).result.succeeded ? true : nil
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
                resource.id, base: base, place: nil, starts: starts)
            operations.append(
                .txn(
                    TxnRequest(
                        compares: Precondition.absent.compares(start.key), success: [.put(start)])))
        }
        return operations
    }
}
