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

    /// By partition: the events that wait behind a failure, and have no number yet.
    package fileprivate(set) var waiting: [Int: Int] = [:]

    package init() {}

    /// The highest number.
    package var total: Int { last.values.map(\.number).max() ?? 0 }
    package var totalWithWaiting: Int { waiting.values.reduce(total, &+) }

    package func lastNumber(in partition: Int) -> Int? { last[partition]?.number }

    package func hasNumber(at position: VersionPosition, in partition: Int) -> Bool {
        last[partition].map { $0.position >= position } == true
    }

    /// nil for a malformed value.
    init?(_ json: JSONValue?) {
        guard let json else { return }
        guard let members = json.object?.members else { return nil }
        for member in json["waiting"]?.object?.members ?? [] {
            guard let partition = Int(member.name), let count = Int(member.value.string ?? ""),
                count > 0
            else { return nil }
            waiting[partition] = count
        }
        for member in members where member.name != "waiting" {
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
        var counts = JSONObject()
        for (partition, count) in waiting.sorted(by: <) {
            counts["\(partition)"] = .string("\(count)")
        }
        if !waiting.isEmpty { object["waiting"] = .object(counts) }
        return last.isEmpty && waiting.isEmpty ? nil : .object(object)
    }
}

extension Database {
    /// The events of a Subscription since it was switched on; nil if it is off.
    package func eventCount(ofSubscription id: String) async throws(FHIRFailure) -> EventCount? {
        try await firstCursor(id)?.cursor.events
    }

    /// Whether a Subscription's owners may still be told of events, if only by a count.
    package func admitsOwners(of subscription: Resource) async throws(FHIRFailure) -> Bool {
        let owners: [String] = SubscriptionGrants.owners(of: subscription.record)
        guard
            case .failure(let denial)? = await gatekeeper?.admitNotification(
                for: owners, needing: nil)
        else { return true }
        guard denial.kind == .forbidden else { throw FHIRFailure(denial) }
        return false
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
        var assigned: Int?
        try await changeEvents(of: id, epoch: epoch) { events in
            if let last = events.last[number], last.position >= position {
                assigned = last.position == position ? last.number : nil
                return
            }
            let event = EventCount.Event(number: events.total + 1, position: position)
            (assigned, events.last[number]) = (event.number, event)
            events.waiting[number] = events.waiting[number].flatMap { $0 > 1 ? $0 - 1 : nil }
        }
        return assigned
    }

    /// Stores how many of this partition's events have no number yet. A count above 0 needs cluster level 6.
    package func setWaiting(_ count: Int, of id: String, epoch: Revision) async throws(FHIRFailure)
    {
        try await changeEvents(of: id, epoch: epoch) {
            $0.waiting[number] = count > 0 ? count : nil
        }
    }

    private func changeEvents(
        of id: String, epoch: Revision,
        _ change: (inout EventCount) -> Void
    ) async throws(FHIRFailure) {
        _ = try await db.transact(retries: db.limits.rereadsMax) { () -> Bool? in
            guard let (record, cursor) = try await db.firstCursor(id), cursor.epoch <= epoch else {
                throw FHIRFailure(.unavailable(reason: "the Subscription is being restarted"))
            }
            var events: EventCount = cursor.events
            change(&events)
            guard events.json != cursor.events.json else { return true }
            let put = SubscriptionCursor.put(
                id, base: cursor.base, place: cursor.place,
                starts: cursor.starts, epoch: db.storedEpoch(of: cursor), events: events)
            let txn = TxnRequest(
                compares: Precondition.version(record.modRevision).compares(record.key),
                success: [.put(put)])
            return try await db.execute(txn).result.succeeded ? true : nil
        }
    }
}
