import JSON
import Primitives
import RecordModel
import RecordStore

/// How far a Subscription has been delivered. The record `$subscription/ID` exists while the Subscription is on.
///
/// Its value is JSON: `{"base": "https://host/fhir", "revision": "17", "subRevision": "0"}`. The transaction that
/// switches the Subscription on does not know its own revision, so it writes `base` alone, which means "after this
/// record's revision".
package struct SubscriptionCursor: Sendable {
    package static let prefix = Bytes("$subscription/".utf8)

    /// The base URL at which the Subscription was written, for absolute references in its criteria.
    package let base: String
    package let place: ChangePlace
    /// In a partitioned base: each partition's revision when the Subscription was switched on.
    package let starts: [Revision]
    /// The `createRevision` of the first partition's cursor.
    package let epoch: Revision
    /// Only the first partition's cursor counts them.
    package let events: EventCount

    package static func key(_ id: String) -> Bytes { prefix + id.utf8 }

    package init?(_ record: Record) {
        guard let value = try? JSONParser.parse(record.value), let base = value["base"]?.string
        else { return nil }
        self.base = base
        starts = (value["starts"]?.array ?? []).compactMap { EntityTag.version($0.string ?? "") }
        epoch = EntityTag.version(value["epoch"]?.string ?? "") ?? record.createRevision
        guard let events = EventCount(value["events"]) else { return nil }
        self.events = events
        if value["revision"] == nil {
            place = ChangePlace(.first(of: record.modRevision.next), at: record.timestamp)
            return
        }
        guard let revision = value["revision"]?.string.flatMap({ Int64($0) }),
            let subRevision = value["subRevision"]?.string.flatMap({ UInt32($0) })
        else { return nil }
        let position = VersionPosition(revision: Revision(revision), subRevision: subRevision)
        guard let links = value["links"] else {
            place = ChangePlace(position, at: record.timestamp)
            return
        }
        guard let stored = ChangePlace(position, links: links) else { return nil }
        place = stored
    }

    package static func put(
        _ id: String, base: String, place: ChangePlace?, starts: [Revision] = [],
        epoch: Revision? = nil, events: EventCount = EventCount()
    ) -> PutRequest {
        var value = JSONObject(["base": .string(base)])
        if !starts.isEmpty { value["starts"] = .array(starts.map { .string("\($0)") }) }
        if let epoch { value["epoch"] = .string("\(epoch)") }
        value["events"] = events.json
        if let place {
            let position: VersionPosition = place.position
            value["revision"] = .string(String(position.revision.rawValue))
            value["subRevision"] = .string(String(position.subRevision))
            value["links"] = place.links
        }
        return PutRequest(key: key(id), value: JSONValue.object(value).serialized())
    }

    package static func deletion(_ id: String) -> DeleteRangeRequest {
        DeleteRangeRequest(range: .key(key(id)))
    }

    /// The ids of the Subscriptions that have a cursor.
    package static func ids(in reader: RecordReader) throws(RecordReadFailure) -> Set<String> {
        // Far above `countMax`. It bounds the work if a key-value client fills the prefix.
        let keys = try reader.keys(in: .prefix(prefix), limit: 10_000)
        return Set(keys.map { String(decoding: $0.dropFirst(prefix.count), as: UTF8.self) })
    }
}
