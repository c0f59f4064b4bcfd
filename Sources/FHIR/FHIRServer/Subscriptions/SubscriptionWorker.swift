import AccessModel
import FHIRCore
import FHIRDatabase
import FHIRSearch
import JSON
import Logging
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
        /// Until the keyspace changes, `nextLinkCheck` ends the wait, or until the instant if there is one.
        case wait(until: ContinuousClock.Instant?)
    }

    /// It is ahead of the stored cursor between two saves.
    struct Progress {
        /// The cursor's `createRevision`, which changes when the Subscription is switched off and on.
        var epoch: Revision
        var place: ChangePlace
        /// The cursor's place from which it went on. If that has changed, another leader has been at work.
        var stored: ChangePlace
    }

    private struct Reading {
        var cursorRecord: Record
        var cursor: SubscriptionCursor?
        var subscription: Resource?
        var revision: Revision
        var historyFloor: Revision
        /// Nothing may be sent now, so the scan only counts events.
        var isBlocked = false
        /// The count that the scan continues.
        var backlog: Backlog?
        var request: SubscriptionScan.Request?
        /// nil if the worker is blocked and counts nothing.
        var scan: Result<SubscriptionScan, FHIRFailure>?
        /// Set until the Subscription has been marked after a restore.
        var notice: RestoreNotice?
    }

    let id: String
    let replica: Partition
    let server: FHIRServerSettings
    let client: any HookClient
    let logger: Logger
    var progress: Progress?
    /// The ids of the events that have been delivered of a change that has more.
    var delivered: [String] = []
    var backoff: PendingRetry?
    /// A restore is a reason to search, even if nothing has been written since.
    var owesPing = false
    private var saveAt: ContinuousClock.Instant?
    /// When to look for changed links in other partitions and in the registry; nil if none matter.
    private var lookAt: ContinuousClock.Instant?
    /// The place from which the last step follows such links, and the time of their first check.
    package private(set) var watched: (place: ChangePlace, from: ContinuousClock.Instant)?
    /// When the endpoint last accepted a request of this worker; nil if it has not.
    var sentAt: ContinuousClock.Instant?
    /// For a heartbeat, or to store the backlog.
    var wakeAt: ContinuousClock.Instant?
    /// It has an event to send once the first partition has completed the handshake.
    var isHeldBack = false
    var backlog: Backlog?
    /// This worker or an earlier leader's may have stored a count of waiting events.
    var mayHaveBacklog = true

    var settings: SubscriptionSettings { server.subscriptions }

    /// The last attempt to find or deliver a notification failed.
    var isFailing: Bool { backoff != nil }
    /// The time of the change whose notification was found last; nil once the worker has caught up.
    package internal(set) var behindSince: HybridTimestamp?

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
        watched = nil
        guard let reading = try await read(at: clock()) else { return .wait(until: nil) }
        guard let subscription = reading.subscription,
            ["requested", "active", "error"].contains(subscription.tree["status"]?.string)
        else {
            // It was removed or switched off by a write that left its cursor.
            if reading.cursor != nil {
                try await deleteCursor(reading)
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
        let awaitsHandshake: Bool = Self.awaitsHandshake(subscription)
        if let notice = reading.notice {
            try await setStatus(
                awaitsHandshake ? "requested" : "active", adding: notice, of: subscription)
            owesPing = true
            return .proceed
        }
        if backoff?.applies(to: subscription) == false { backoff = nil }

        var isBusy = false
        wakeAt = nil
        // Only the first partition sends the handshake, or changes the status before that.
        let isFollowing: Bool = awaitsHandshake && !replica.storesSubscriptions
        if !isFollowing { isHeldBack = false }
        if case .success(let scan)? = reading.scan {
            if scan.isAtEnd, reading.request?.looksElsewhere == true {
                lookAt = settings.linkInterval(among: scan.place.others).map { clock() + $0 }
            }
            watched = lookAt.map { (scan.place, $0) }
        }
        switch reading.scan {
        case nil: break
        case .failure(let failure)?:
            // A blocked worker reports it when its deliveries get there.
            isHeldBack = isFollowing
            guard !reading.isBlocked, !isFollowing else { break }
            try await failed(failure.diagnostics, subscription, isCertain: true, at: clock())
        case .success(let scan)? where reading.isBlocked:
            guard let cursor = reading.cursor else { break }
            backlog = reading.backlog
            isBusy = try await count(scan, subscription, cursor, at: clock())
        case .success(let scan)?:
            progress = reading.cursor.map {
                Progress(
                    epoch: reading.cursorRecord.createRevision, place: scan.place, stored: $0.place)
            }
            // A stored cursor below the floor would tell the next leader that changes were lost.
            let isBelowFloor = reading.cursor.map {
                $0.place.position.revision < reading.historyFloor
                    || scan.place.hasOutlived($0.place)
            }
            if scan.hasSkipped || isBelowFloor == true {
                save(by: clock() + settings.skippingSaveInterval)
            }
            if let cursor = reading.cursor {
                isBusy = try await deliver(scan, subscription, cursor, clock)
                // The next step begins to count.
                let backsOff: Bool = !isFollowing && backoff.map { clock() < $0.until } == true
                if scan.hook.changes != nil, isHeldBack || backsOff { isBusy = true }
            }
        }
        if let due = saveAt, due <= clock() { try await saveCursor() }
        if isBusy { return .proceed }
        // An hour at most, because the wall clock may be set meanwhile.
        let end = remaining.map { clock() + min($0, .seconds(3_600)) }
        // The first partition's write of the status wakes no other.
        let pause: Duration =
            subscription.tree["status"] == "error" ? .seconds(5) : .milliseconds(250)
        let poll: ContinuousClock.Instant? = isHeldBack ? clock() + pause : nil
        let retry: ContinuousClock.Instant? = isFollowing ? nil : backoff?.until
        return .wait(until: [retry, saveAt, wakeAt, end, poll].compactMap(\.self).min())
    }

    /// - Returns: when to ask again; nil if a link may have changed elsewhere, so that a step is due.
    package func nextLinkCheck(at now: ContinuousClock.Instant) async -> ContinuousClock.Instant? {
        guard let place = watched?.place, let interval = settings.linkInterval(among: place.others)
        else { return nil }
        return await replica.nextLinkCheck(of: place, every: interval, at: now)
    }

    private func isBlocked(_ subscription: Resource, at now: ContinuousClock.Instant) -> Bool {
        if Self.awaitsHandshake(subscription), !replica.storesSubscriptions { return isHeldBack }
        return backoff.map { $0.applies(to: subscription) && now < $0.until } == true
    }

    private static func expiry(of subscription: Resource) -> SubscriptionExpiry? {
        SubscriptionExpiry.applies(to: subscription.record.terms)
            ? SubscriptionExpiry(in: subscription.tree) : nil
    }

    /// - Returns: nil if there is no cursor, or the Subscription is held after a recovery.
    private func read(at now: ContinuousClock.Instant) async throws(FHIRFailure) -> Reading? {
        let mode =
            try await server.gatekeeper?.policyMode().mapError { FHIRFailure($0) }.get() ?? .off
        var found: Reading? = try await replica.withView { [self] view -> Reading? in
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
            reading.isBlocked = isBlocked(subscription, at: now)
            if reading.isBlocked, !countsBacklog(of: subscription) { return reading }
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
                var start: ChangePlace = cursor.place
                if let progress, progress.epoch == record.createRevision,
                    progress.stored.equals(start)
                {
                    start = progress.place
                }
                if reading.isBlocked, backlog?.applies(to: subscription, cursor) == true {
                    reading.backlog = backlog
                }
                let base: String = server.database.presentBase(cursor.base)
                let hook = try RestHook(subscription.treeWithSecrets, server)
                reading.request = SubscriptionScan.Request(
                    hook: hook, base: base, root: FHIRBase.root(of: base, mount: server.mount),
                    start: reading.backlog?.place ?? start,
                    delivered: reading.backlog?.counted ?? delivered,
                    looksElsewhere: lookAt.map { $0 <= now } ?? true
                ) { [db = replica.db] in
                    try SubscriptionGrants.audience(
                        of: subscription.record, needing: hook.topic?.right, mode, db)
                }
            } catch {
                reading.scan = .failure(FHIRFailure(wrapping: error))
            }
            return reading
        }
        guard let request = found?.request else { return found }
        do throws(FHIRFailure) {
            found?.scan = .success(try await SubscriptionScan.run(request, in: replica))
        } catch {
            guard !error.isTransient else { throw error }
            found?.scan = .failure(error)
        }
        return found
    }

    mutating func save(by deadline: ContinuousClock.Instant) {
        saveAt = min(saveAt ?? deadline, deadline)
    }

    /// - Returns: false if the cursor is no longer the one from which the worker went on.
    @discardableResult mutating func saveCursor() async throws(FHIRFailure) -> Bool {
        if let own = progress, !own.place.equals(own.stored) {
            guard
                try await replica.move(
                    cursorOf: id, created: own.epoch, from: own.stored, to: own.place)
            else {
                progress = nil
                return false
            }
            progress?.stored = own.place
        }
        saveAt = nil
        return true
    }

    private func deleteCursor(_ reading: Reading) async throws(FHIRFailure) {
        let record: Record = reading.cursorRecord
        // A client that switches the Subscription on again keeps a cursor that exists.
        let isUnwritten = Compare(
            range: .key(KeptResource.key("Subscription", id)), relation: .less,
            target: .modRevision(reading.revision.next))
        _ = try await replica.execute(
            TxnRequest(
                compares: Precondition.version(record.modRevision).compares(record.key) + [
                    isUnwritten
                ],
                success: [.deleteRange(SubscriptionCursor.deletion(id))]))
    }
}
