import FHIRDatabase
import FHIRSearch
import JSON
import RecordModel

/// Counts the events that wait while nothing can be sent, for `$status` (the backport's "Handling Errors as a Server").
extension SubscriptionWorker {
    /// This partition's events that have no number yet. A new leader counts them again.
    struct Backlog {
        /// A long count is stored after this many events.
        fileprivate static let batch: Int = 1_000

        fileprivate let epoch: Revision
        fileprivate let definition: [JSONValue?]
        /// As they were stored when the count began. It is void once another event gets a number.
        fileprivate let events: EventCount
        let lastNumber: Int?
        /// The first change that has not been counted completely.
        fileprivate(set) var place: ChangePlace
        /// The ids of the events of that change that have been counted.
        fileprivate(set) var counted: [String]
        fileprivate var count: Int = 0
        fileprivate var stored: Int
        fileprivate var storeAt: ContinuousClock.Instant

        func applies(to subscription: Resource, _ cursor: SubscriptionCursor) -> Bool {
            epoch == cursor.epoch && definition == PendingRetry.definition(of: subscription)
        }
    }

    func countsBacklog(of subscription: Resource) -> Bool {
        ChangeTopic.isNamed(by: subscription.tree) && replica.db.clusterLevel >= .six
    }

    /// - Returns: whether there is more to count.
    mutating func count(
        _ scan: SubscriptionScan, _ subscription: Resource, _ cursor: SubscriptionCursor,
        at now: ContinuousClock.Instant
    ) async throws(FHIRFailure) -> Bool {
        if backlog == nil, let events = try await replica.db.eventCount(ofSubscription: id) {
            backlog = Backlog(
                epoch: cursor.epoch, definition: PendingRetry.definition(of: subscription),
                events: events, lastNumber: events.lastNumber(in: replica.number),
                place: scan.place, counted: delivered,
                stored: events.waiting[replica.number] ?? 0, storeAt: now)
        }
        guard var next = backlog else { return false }
        next.place = scan.place
        if let notification = scan.notification {
            if !next.events.hasNumber(at: scan.position, in: replica.number) { next.count += 1 }
            if let id = notification.unfinished {
                next.counted.append(id)
            } else {
                (next.place, next.counted) = (scan.place.successor, [])
            }
        }
        if scan.isAtEnd ? next.count != next.stored : next.count - next.stored >= Backlog.batch {
            if now < next.storeAt {
                wakeAt = next.storeAt
            } else {
                mayHaveBacklog = true
                next.storeAt = now + settings.saveInterval
                if try await replica.db.admitsOwners(of: subscription) {
                    try await replica.setWaiting(next.count, of: id, epoch: cursor.epoch)
                    next.stored = next.count
                }
            }
        }
        backlog = next
        return !scan.isAtEnd
    }

    /// For a worker that has caught up. An event that was counted may have stopped matching before its turn.
    mutating func clearBacklog(_ cursor: SubscriptionCursor) async throws(FHIRFailure) {
        if mayHaveBacklog { try await replica.setWaiting(0, of: id, epoch: cursor.epoch) }
        (backlog, mayHaveBacklog) = (nil, false)
    }
}
