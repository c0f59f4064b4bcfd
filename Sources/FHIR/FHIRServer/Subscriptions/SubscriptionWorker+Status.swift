import FHIRDatabase
import FHIRSearch
import JSON
import Logging
import Primitives
import RecordModel

/// Keeps `Subscription.status` and `Subscription.error`, and backs off after a failure.
extension SubscriptionWorker {
    struct PendingRetry {
        var failures: Int
        var until: ContinuousClock.Instant
        /// A client's update of this version of the Subscription ends the back-off.
        var version: Revision
        /// The endpoint that asked for the wait with `Retry-After`. Only an update that replaces it ends such a wait.
        var requester: JSONValue?
        /// Another group's worker changes only the status when it reports an error, which is no update.
        var definition: [JSONValue?]

        static func definition(of subscription: Resource) -> [JSONValue?] {
            let tree = subscription.treeWithSecrets
            return [tree["criteria"], tree["_criteria"], tree["channel"], tree["extension"]]
        }

        func applies(to subscription: Resource) -> Bool {
            version == subscription.record.modRevision
                || subscription.tree["status"] == "error"
                    && definition == Self.definition(of: subscription)
                || requester != nil && requester == subscription.tree["channel"]?["endpoint"]
        }
    }

    /// Begins the `error` of a Subscription whose endpoint has not accepted a handshake. No client can write that status
    /// to a topic's Subscription, so every partition and every later leader can rely on it.
    private static let handshakeMark: String = "The handshake is pending. "

    static func awaitsHandshake(_ subscription: Resource) -> Bool {
        let tree: JSONObject = subscription.tree
        guard ChangeTopic.isNamed(by: tree) else { return false }
        return tree["status"] == "requested"
            || tree["status"] == "error" && tree["error"]?.string?.hasPrefix(handshakeMark) == true
    }

    /// - Parameter isCertain: nothing will be delivered soon unless something is changed.
    mutating func failed(
        _ cause: String, _ subscription: Resource, isCertain: Bool, at now: ContinuousClock.Instant,
        retryAfter: Duration? = nil
    ) async throws(FHIRFailure) {
        let failures = (backoff?.failures ?? 0) + 1
        backoff = PendingRetry(
            failures: failures,
            until: now + max(settings.delay(afterFailures: failures), retryAfter ?? .zero),
            version: subscription.record.modRevision,
            requester: retryAfter == nil ? nil : subscription.tree["channel"]?["endpoint"],
            definition: PendingRetry.definition(of: subscription))
        // The backport's "REST-Hook": any error in the handshake sets that status.
        if isCertain || failures >= settings.attemptsBeforeError
            || Self.awaitsHandshake(subscription)
        {
            try await setStatus("error", error: cause, of: subscription)
        }
    }

    /// Writes a new version if it differs, unless a client has changed the Subscription meanwhile.
    mutating func setStatus(
        _ status: String, error: String? = nil, adding due: RestoreNotice? = nil,
        of subscription: Resource
    ) async throws(FHIRFailure) {
        let stored = subscription.treeWithSecrets
        // Each partition has a worker, and only the one that reported an error may replace it.
        let prefix = replica.messagePrefix
        if due == nil, status != "off", stored["status"] == "error",
            let reported = stored["error"]?.string,
            reported.hasPrefix("Partition "), !reported.hasPrefix(prefix)
        {
            return
        }
        var tree = stored
        tree["status"] = .string(status)
        let notice = due ?? RestoreNotice(in: subscription)
        let mark = status == "error" && Self.awaitsHandshake(subscription) ? Self.handshakeMark : ""
        let texts: [String] = [error.map { mark + prefix + $0 }, notice?.text].compactMap(\.self)
        if error != nil || status != "off" {
            if texts.isEmpty {
                tree["error"] = nil
            } else {
                tree.set("error", to: .string(texts.joined(separator: ". ")), after: "criteria")
            }
        }
        guard tree != stored || due != nil else { return }
        guard try await replace(subscription, with: tree) else { return }
        var metadata: Logger.Metadata = ["id": "\(id)", "status": "\(status)"]
        // Other causes may quote the criteria.
        metadata["cause"] = error.map {
            .string($0.hasPrefix("The endpoint") ? $0 : "see Subscription.error")
        }
        logger.log(
            level: error == nil ? .info : .warning, "FHIR Subscription status changed",
            metadata: metadata)
    }

    /// - Returns: false if a client has changed the Subscription meanwhile.
    mutating func replace(_ subscription: Resource, with tree: JSONObject)
        async throws(FHIRFailure) -> Bool
    {
        var resource = try KeptResource(.object(tree), type: "Subscription", id: id, method: .put)
        resource.terms = (resource.terms + SubscriptionGrants.terms(in: subscription.record))
            .sortedWithoutDuplicates()
        var txn = TxnRequest(
            compares: Precondition.version(subscription.record.modRevision).compares(resource.key),
            success: [.put(resource.put(at: replica.db.clusterLevel))])
        if tree["status"] == "off" {
            txn.success.append(.deleteRange(SubscriptionCursor.deletion(id)))
        }
        let applied = try await replica.db.execute(txn)
        guard applied.result.succeeded else { return false }
        backoff?.version = applied.revision
        return true
    }
}
