import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore

/// Numbers the events of a topic-based Subscription from 1, without gaps, across all partitions and leaders.
///
/// A number is stored before its event is sent. A partition sends its events in order, so only its last one can be
/// undelivered, and a repetition gets the same number.
package struct EventCount: Sendable {
    fileprivate struct Event: Sendable {
        var number: Int
        var position: VersionPosition
    }

    /// By partition.
    fileprivate var last: [Int: Event] = [:]

    package init() {}

    package var total: Int { last.values.map(\.number).max() ?? 0 }

    /// nil for a malformed value.
    init?(_ json: JSONValue?) {
        guard let json else { return }
        guard let members = json.object?.members else { return nil }
        for member in members {
            let fields: [Substring] = (member.value.string ?? "").split(separator: " ")
            guard fields.count == 3, let partition = Int(member.name),
                let number = Int(fields[0]), (1..<Int.max).contains(number),
                let revision = Int64(fields[1]), let subRevision = UInt32(fields[2])
            else { return nil }
            last[partition] = Event(
                number: number,
                position: VersionPosition(revision: Revision(revision), subRevision: subRevision))
        }
    }

    /// nil before the first event.
    var json: JSONValue? {
        var object = JSONObject()
        for (partition, event) in last.sorted(by: { $0.key < $1.key }) {
            let position: VersionPosition = event.position
            object["\(partition)"] = .string(
                "\(event.number) \(position.revision.rawValue) \(position.subRevision)")
        }
        return last.isEmpty ? nil : .object(object)
    }
}

extension Database {
    /// The events of a Subscription since it was switched on; nil if it is off.
    package func eventCount(ofSubscription id: String) async throws(FHIRFailure) -> Int? {
        try await firstCursor(id)?.cursor.events.total
    }

    fileprivate func firstCursor(_ id: String) async throws(FHIRFailure)
        -> (record: Record, cursor: SubscriptionCursor)?
    {
        let key: Bytes = SubscriptionCursor.key(id)
        let found: [Record] = try await call(ScanCall(prefixes: [key]), in: PartitionLayout.first)
        guard let record = found.first(where: { $0.key == key }) else { return nil }
        return SubscriptionCursor(record).map { (record, $0) }
    }
}

extension Partition {
    /// The number of the event for one of this partition's changes.
    ///
    /// - Parameter epoch: of this partition's cursor.
    /// - Returns: nil if the event has been delivered.
    /// - Throws: `unavailable` if the Subscription has been switched off since that cursor began.
    package func eventNumber(at position: VersionPosition, of id: String, epoch: Revision)
        async throws(FHIRFailure) -> Int?
    {
        let assigned: [Int] = try await db.transact(retries: db.limits.rereadsMax) { () -> [Int]? in
            guard let (record, cursor) = try await db.firstCursor(id), cursor.epoch <= epoch else {
                throw FHIRFailure(.unavailable(reason: "the Subscription is being restarted"))
            }
            var events: EventCount = cursor.events
            if let last = events.last[number], last.position >= position {
                return last.position == position ? [last.number] : []
            }
            let next: Int = events.total + 1
            events.last[number] = EventCount.Event(number: next, position: position)
            // This write fails the worker's own save of the first cursor, so it does that work.
            let put = SubscriptionCursor.put(
                id, base: cursor.base,
                position: storesSubscriptions ? max(position, cursor.position) : cursor.position,
                starts: cursor.starts, epoch: db.storedEpoch(of: cursor), events: events)
            let txn = TxnRequest(
                compares: Precondition.version(record.modRevision).compares(record.key),
                success: [.put(put)])
            return try await db.execute(txn).result.succeeded ? [next] : nil
        }
        return assigned.first
    }
}
