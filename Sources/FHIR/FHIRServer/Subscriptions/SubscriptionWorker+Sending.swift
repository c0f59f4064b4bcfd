import FHIRDatabase
import FHIRSearch
import JSON
import NIOHTTP1
import OutgoingHTTP
import RecordModel

/// Chooses the next request to the endpoint, and sends it.
extension SubscriptionWorker {
    /// - Returns: whether there may be more to do at once.
    mutating func deliver(
        _ scan: SubscriptionScan, _ subscription: Resource, _ cursor: SubscriptionCursor,
        _ clock: @Sendable () -> ContinuousClock.Instant
    ) async throws(FHIRFailure) -> Bool {
        let status: String? = subscription.tree["status"]?.string
        let ownStatus = { (kind: SubscriptionStatus.Kind) in
            SubscriptionStatus(
                kind: kind, subscription: subscription, events: cursor.events.total, base: scan.base
            )
        }
        if Self.awaitsHandshake(subscription) {
            guard replica.storesSubscriptions else {
                isHeldBack = scan.notification != nil
                return !scan.isAtEnd
            }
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
            if scan.place.needsSaving(over: cursor.place) {
                guard try await saveCursor() else { return true }
            }
            guard try await send(notification, of: scan, subscription, cursor, clock) else {
                return false
            }
            owesPing = false
            if let id = notification.unfinished {
                delivered.append(id)
            } else {
                delivered = []
                progress?.place = scan.place.successor
            }
            save(by: clock() + settings.saveInterval)
        } else if !scan.isAtEnd {
            return true
        } else {
            behindSince = nil
            if scan.hook.changes != nil { try await clearBacklog(cursor) }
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
            if number != backlog?.lastNumber { backlog = nil }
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
            // The subscriber has no such resource, or keeps to R4 and takes no deletions.
            let isDone: Bool =
                request.method == .DELETE && [404, 405, 410, 501].contains(received.status)
            if (200..<300).contains(received.status) || isDone {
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
}
