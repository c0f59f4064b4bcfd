import AccessModel
import FHIRCore
import FHIRDatabase
import FHIRSearch
import JSON
import Logging
import NIOHTTP1
import OutgoingHTTP
import Primitives
import RecordModel
import RecordStore
import Threading

/// Delivers the notifications of one Subscription, one at a time and in the order of the change log.
///
/// Each step begins with a linearizable read. So a deposed leader, and a Subscription that was switched off, send at
/// most the one notification that was in flight.
package struct SubscriptionWorker: Sendable {
    package enum Next: Equatable, Sendable {
        case proceed
        /// Until the keyspace changes, or until the instant if there is one.
        case wait(until: ContinuousClock.Instant?)
    }

    /// It is ahead of the stored cursor between two saves.
    private struct Progress {
        /// The cursor's `createRevision`, which changes when the Subscription is switched off and on.
        var epoch: Revision
        var position: VersionPosition
    }

    private struct PendingRetry {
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

    private struct Reading {
        var cursorRecord: Record
        var cursor: SubscriptionCursor?
        var subscription: Resource?
        var revision: Revision
        var historyFloor: Revision
        /// nil while the worker backs off.
        var scan: Result<SubscriptionScan, FHIRFailure>?
        /// Set until the Subscription has been marked after a restore.
        var notice: RestoreNotice?
    }

    /// Only the first partition sends the handshake, and its write wakes no other.
    private static let handshakePoll: Duration = .milliseconds(250)

    private let id: String
    private let replica: Partition
    private let server: FHIRServerSettings
    private let client: any HookClient
    private let logger: Logger
    private var progress: Progress?
    /// The ids of the events that have been delivered of a change that has more.
    private var delivered: [String] = []
    private var backoff: PendingRetry?
    /// A restore is a reason to search, even if nothing has been written since.
    private var owesPing = false
    private var saveAt: ContinuousClock.Instant?
    /// When the endpoint last accepted a request of this worker; nil if it has not.
    private var sentAt: ContinuousClock.Instant?
    /// For a heartbeat, or to see whether another partition has completed the handshake.
    private var wakeAt: ContinuousClock.Instant?

    private var settings: SubscriptionSettings { server.subscriptions }

    /// The last attempt to find or deliver a notification failed.
    var isFailing: Bool { backoff != nil }
    /// The time of the change whose notification was found last; nil once the worker has caught up.
    package private(set) var behindSince: HybridTimestamp?

    package init(
        id: String, records: any RecordService, settings: FHIRServerSettings,
        client: any HookClient, logger: Logger
    ) {
        self.id = id
        replica =
            Database(records: records, settings: settings.database, for: .server(.subscriptions))
            .replica
        server = settings
        self.client = client
        self.logger = logger
    }

    /// Sends at most one notification.
    ///
    /// - Throws: when the store is unavailable. The step can be repeated.
    package mutating func step(now clock: @Sendable () -> ContinuousClock.Instant = { .now })
        async throws(FHIRFailure) -> Next
    {
        guard let reading = try await read(at: clock()) else { return .wait(until: nil) }
        guard let subscription = reading.subscription,
            ["requested", "active", "error"].contains(subscription.tree["status"]?.string)
        else {
            // It was removed or switched off by a write that left its cursor.
            if reading.cursor != nil {
                try await changeCursor(reading, .deleteRange(SubscriptionCursor.deletion(id)))
            }
            return .wait(until: nil)
        }
        let now = Int64(wallClockMicroseconds() / 1_000_000)
        let expiry: SubscriptionExpiry? = Self.expiry(of: subscription)
        // Release 0.5.0 stored none, or whichever the client sent. A day allows for the writer's clock.
        if replica.storesSubscriptions, SubscriptionExpiry.applies(to: subscription.record.terms),
            expiry.map({ $0 > SubscriptionExpiry(afterSeconds: now + 86_400) }) != false
        {
            var tree = subscription.treeWithSecrets
            let given = SubscriptionExpiry(afterSeconds: now)
            SubscriptionExpiry.set(given, in: &tree)
            if try await replace(subscription, with: tree) {
                logger.warning(
                    "a token's FHIR Subscription will stop unless its creator writes it again",
                    metadata: ["id": "\(id)", "end": "\(given.text)"])
            }
            return .proceed
        }
        let ownEnd: Int64? = SubscriptionExpiry.end(of: subscription.tree)
        if let ownEnd, ownEnd <= now * 1_000_000, ownEnd < expiry?.microseconds ?? .max {
            try await setStatus("off", of: subscription)
            return .proceed
        }
        let remaining: Duration? = [ownEnd, expiry?.microseconds].compactMap { $0 }
            .map { Duration.microseconds($0) - .seconds(now) }.filter { $0 > .zero }.min()
        if let notice = reading.notice {
            try await setStatus("active", adding: notice, of: subscription)
            owesPing = true
            return .proceed
        }
        if backoff?.applies(to: subscription) == false { backoff = nil }

        var isBusy = false
        wakeAt = nil
        switch reading.scan {
        case nil: break
        case .failure(let failure)?:
            try await failed(failure.diagnostics, subscription, isCertain: true, at: clock())
        case .success(let scan)?:
            progress = Progress(epoch: reading.cursorRecord.createRevision, position: scan.position)
            // A stored cursor below the floor would tell the next leader that changes were lost.
            let isBelowFloor = reading.cursor.map { $0.position.revision < reading.historyFloor }
            if scan.hasSkipped || isBelowFloor == true {
                save(by: clock() + settings.skippingSaveInterval)
            }
            if let cursor = reading.cursor {
                isBusy = try await deliver(scan, subscription, cursor, clock)
            }
        }
        if let due = saveAt, due <= clock() { try await saveCursor(reading) }
        if isBusy { return .proceed }
        // An hour at most, because the wall clock may be set meanwhile.
        let end = remaining.map { clock() + min($0, .seconds(3_600)) }
        return .wait(until: [backoff?.until, saveAt, wakeAt, end].compactMap(\.self).min())
    }

    private static func expiry(of subscription: Resource) -> SubscriptionExpiry? {
        SubscriptionExpiry.applies(to: subscription.record.terms)
            ? SubscriptionExpiry(in: subscription.tree) : nil
    }

    /// - Returns: nil if there is no cursor, or the Subscription is held after a recovery.
    private func read(at now: ContinuousClock.Instant) async throws(FHIRFailure) -> Reading? {
        let mode =
            try await server.gatekeeper?.policyMode().mapError { FHIRFailure($0) }.get() ?? .off
        return try await replica.withView { [self] view -> Reading? in
            guard let record = try view.reader.record(SubscriptionCursor.key(id), at: nil) else {
                return nil
            }
            // It keeps its cursor, and catches up if the hold is cleared.
            let key = KeptResource.key("Subscription", id)
            guard try view.holds(on: key).isEmpty else { return nil }
            var reading = Reading(
                cursorRecord: record, cursor: SubscriptionCursor(record),
                subscription: try view.resource(key),
                revision: view.revision, historyFloor: try view.reader.historyFloor)
            guard let subscription = reading.subscription else { return reading }
            if replica.storesSubscriptions {
                reading.notice = try RestoreNotice(dueFor: subscription, in: view.reader)
            }
            if let backoff, backoff.applies(to: subscription), now < backoff.until {
                return reading
            }
            do {
                guard let cursor = reading.cursor else {
                    throw FHIRFailure(
                        500, .exception,
                        "The record $subscription/\(id) was overwritten. Set the status to off and then to requested"
                    )
                }
                // The cursor stays, so a renewal loses nothing.
                if let expiry = Self.expiry(of: subscription),
                    expiry.microseconds <= Int64(wallClockMicroseconds())
                {
                    throw FHIRFailure(
                        403, .forbidden,
                        "The Subscription expired at \(expiry.text). Notifications wait until its creator writes it again with a valid token"
                    )
                }
                var start = cursor.position
                if let progress, progress.epoch == record.createRevision {
                    start = max(start, progress.position)
                }
                view.base = server.database.presentBase(cursor.base)
                let hook = try RestHook(subscription.treeWithSecrets, server)
                let audience: ViewPolicy.Audience = try SubscriptionGrants.audience(
                    of: subscription.record, needing: hook.topic?.right, mode, replica.db)
                reading.scan = .success(
                    try SubscriptionScan(
                        hook, for: audience, from: start, delivered: delivered,
                        root: FHIRBase.root(of: view.base, mount: server.mount), in: view
                    ))
            } catch let failure as FHIRFailure {
                reading.scan = .failure(failure)
            } catch let failure as RecordReadFailure {
                throw failure
            } catch {
                reading.scan = .failure(FHIRFailure(wrapping: error))
            }
            return reading
        }
    }

    /// - Returns: whether there may be more to do at once.
    private mutating func deliver(
        _ scan: SubscriptionScan, _ subscription: Resource, _ cursor: SubscriptionCursor,
        _ clock: @Sendable () -> ContinuousClock.Instant
    ) async throws(FHIRFailure) -> Bool {
        let status: String? = subscription.tree["status"]?.string
        let ownStatus = { (kind: SubscriptionStatus.Kind) in
            SubscriptionStatus(
                kind: kind, subscription: subscription, events: cursor.events.total, base: scan.base
            )
        }
        if scan.hook.changes != nil, !replica.storesSubscriptions, status == "requested" {
            if scan.notification != nil || !scan.isAtEnd { wakeAt = clock() + Self.handshakePoll }
            return false
        }
        // A handshake that fails for long leaves the status `error`.
        if scan.hook.changes != nil, replica.storesSubscriptions,
            status == "requested" || status == "error" && sentAt == nil && cursor.events.total == 0
        {
            guard try await send(ownStatus(.handshake), scan.hook, clock) else { return false }
            backoff = nil
            try await setStatus("active", of: subscription)
            return true
        }
        if let notification = scan.notification {
            behindSince = notification.timestamp
            if status == "requested" {
                try await setStatus("active", of: subscription)
                return true
            }
            guard try await send(notification, of: scan, subscription, cursor, clock) else {
                return false
            }
            owesPing = false
            if let id = notification.unfinished {
                delivered.append(id)
            } else {
                delivered = []
                progress?.position = scan.position.successor
            }
            save(by: clock() + settings.saveInterval)
        } else if !scan.isAtEnd {
            return true
        } else {
            behindSince = nil
            if owesPing, let ping = scan.hook.ping {
                guard try await send(ping, subscription, clock) else { return false }
            }
            owesPing = false
            if let period = scan.hook.changes?.heartbeat, replica.storesSubscriptions {
                if sentAt.map({ $0 + period <= clock() }) != false {
                    guard try await send(ownStatus(.heartbeat), scan.hook, clock) else {
                        return false
                    }
                }
                wakeAt = sentAt.map { $0 + period }
            }
        }
        backoff = nil
        try await setStatus("active", of: subscription)
        return !scan.isAtEnd
    }

    /// - Returns: whether the change has been dealt with.
    private mutating func send(
        _ notification: SubscriptionScan.Notification, of scan: SubscriptionScan,
        _ subscription: Resource, _ cursor: SubscriptionCursor,
        _ clock: @Sendable () -> ContinuousClock.Instant
    ) async throws(FHIRFailure) -> Bool {
        var number: Int?
        if notification.needsNumber {
            number = try await replica.eventNumber(at: scan.position, of: id, epoch: cursor.epoch)
            guard number != nil else { return true }
        }
        let isAccepted: Bool
        switch try await notification.sealed.disclose(
            to: scan.hook.endpoint.authority, for: subscription, needing: scan.hook.topic?.right,
            in: replica.db)
        {
        case .refused(let cause):
            try await failed(cause, subscription, isCertain: true, at: clock())
            return false
        case .send(.request(let request)): isAccepted = try await send(request, subscription, clock)
        case .send(.change(let change)):
            let status = SubscriptionStatus(
                kind: .event, subscription: subscription, events: number, base: scan.base)
            isAccepted = try await send(status, of: change, scan.hook, clock)
        }
        if isAccepted { server.metrics.notificationsDelivered.add() }
        return isAccepted
    }

    /// - Returns: whether the endpoint accepted the notification.
    private mutating func send(
        _ status: SubscriptionStatus, of change: SubscriptionStatus.Change? = nil, _ hook: RestHook,
        _ clock: @Sendable () -> ContinuousClock.Instant
    ) async throws(FHIRFailure) -> Bool {
        let request: HookRequest
        do throws(FHIRFailure) { request = try hook.notification(status, of: change) } catch {
            try await failed(error.diagnostics, status.subscription, isCertain: true, at: clock())
            return false
        }
        return try await send(request, status.subscription, clock)
    }

    /// - Returns: whether the endpoint accepted the notification.
    private mutating func send(
        _ request: HookRequest, _ subscription: Resource,
        _ clock: @Sendable () -> ContinuousClock.Instant
    ) async throws(FHIRFailure) -> Bool {
        var request = request
        if var text = request.unfetched.take() {
            do throws(FHIRFailure) { request.body = try await text.begin(replica.db) } catch {
                try await failed(error.diagnostics, subscription, isCertain: false, at: clock())
                return false
            }
        }
        if let notice = RestoreNotice(in: subscription) {
            request.headers.replaceOrAdd(name: RestoreNotice.header, value: notice.time)
        }
        var response: HookResponse?
        var cause: String
        do throws(HookError) {
            let received = try await client.send(request)
            if (200..<300).contains(received.status) {
                sentAt = clock()
                return true
            }
            response = received
            cause = "The endpoint responded with status \(received.status)"
            if (300..<400).contains(received.status) { cause += "; redirects are not followed" }
        } catch {
            cause = "The request to the endpoint failed: \(error.cause)"
        }
        guard !Task.isCancelled else { return false }
        server.metrics.notificationsFailed.add()
        if let response, !OutgoingClient.Service.subscription.retries(status: response.status) {
            cause +=
                ", so the Subscription was switched off. To resume, write it with a working endpoint and the status requested"
            try await setStatus("off", error: cause, of: subscription)
            return false
        }
        // A subscriber must be able to see why nothing arrives. The text has no time, so it makes only one version.
        let isLong = (response?.retryAfter ?? .zero) > settings.retryDelayMax
        if isLong { cause += "; notifications resume after its Retry-After" }
        try await failed(
            cause, subscription, isCertain: isLong, at: clock(), retryAfter: response?.retryAfter)
        return false
    }

    /// - Parameter isCertain: nothing will be delivered soon unless something is changed.
    private mutating func failed(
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
        if isCertain || failures >= settings.attemptsBeforeError {
            try await setStatus("error", error: cause, of: subscription)
        }
    }

    /// Writes a new version if it differs, unless a client has changed the Subscription meanwhile.
    private mutating func setStatus(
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
        let texts: [String] = [error.map { prefix + $0 }, notice?.text].compactMap(\.self)
        if error != nil || status == "active" {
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
    private mutating func replace(_ subscription: Resource, with tree: JSONObject)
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

    private mutating func save(by deadline: ContinuousClock.Instant) {
        saveAt = min(saveAt ?? deadline, deadline)
    }

    private mutating func saveCursor(_ reading: Reading) async throws(FHIRFailure) {
        if let progress, let cursor = reading.cursor,
            progress.epoch == reading.cursorRecord.createRevision,
            progress.position > cursor.position
        {
            let put = replica.put(cursor, of: id, at: progress.position)
            guard try await changeCursor(reading, .put(put)) else { return }
        }
        saveAt = nil
    }

    /// - Returns: false if the cursor has changed since it was read.
    @discardableResult
    private func changeCursor(_ reading: Reading, _ operation: Operation)
        async throws(FHIRFailure) -> Bool
    {
        let record = reading.cursorRecord
        var compares = Precondition.version(record.modRevision).compares(record.key)
        if case .deleteRange = operation {
            // A client that switches the Subscription on again keeps a cursor that exists.
            let key = KeptResource.key("Subscription", id)
            compares.append(
                Compare(
                    range: .key(key), relation: .less, target: .modRevision(reading.revision.next)))
        }
        return try await replica.execute(TxnRequest(compares: compares, success: [operation]))
            .result.succeeded
    }
}
