import AccessModel
import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel

extension KeptResource {
    fileprivate var switchesSubscriptionOn: Bool {
        type == "Subscription" && ["requested", "active"].contains(tree["status"]?.string)
    }
}

extension FHIRService {
    /// Rejects the Subscriptions that are to be active and cannot be served.
    func checkSubscriptions(_ resources: [KeptResource], _ request: FHIRRequest)
        async throws(FHIRFailure)
    {
        let subscriptions = resources.filter(\.switchesSubscriptionOn)
        guard !subscriptions.isEmpty else { return }
        try await withView(base: request.base) { view in
            var ids = try SubscriptionCursor.ids(in: view.reader)
            let countMax = settings.subscriptions.countMax
            for resource in subscriptions {
                do {
                    let hook = try RestHook(resource.tree, settings.subscriptions)
                    try access.require(.some(.search, of: hook.type))
                    _ = try hook.search(in: view)
                } catch let failure as FHIRFailure {
                    throw resource.located(failure)
                }
                if ids.insert(resource.id).inserted, ids.count > countMax {
                    throw resource.located(
                        FHIRFailure(
                            422, .businessRule,
                            "At most \(countMax) Subscriptions may be on: delete one, or set its status to off"
                        ))
                }
            }
        }
    }
}

extension WriteSet {
    /// Creates and deletes cursors in the transaction that switches their Subscriptions on and off, so that no later
    /// change is missed. An update of a Subscription that is on keeps its cursor.
    func cursorOperations(base: String) -> [Operation] {
        var operations: [Operation] = []
        for key in deletions.compactMap({ ResourceKey($0) }) where key.type == "Subscription" {
            operations.append(.deleteRange(SubscriptionCursor.deletion(key.id)))
        }
        for resource in resources where resource.type == "Subscription" {
            if resource.switchesSubscriptionOn {
                let start = SubscriptionCursor.put(resource.id, base: base, position: nil)
                operations.append(
                    .txn(
                        TxnRequest(
                            compares: Precondition.absent.compares(start.key),
                            success: [.put(start)])))
            } else if resource.tree["status"]?.string != "error" {
                operations.append(.deleteRange(SubscriptionCursor.deletion(resource.id)))
            }
        }
        return operations
    }
}
