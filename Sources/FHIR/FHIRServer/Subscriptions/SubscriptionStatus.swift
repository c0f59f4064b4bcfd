import FHIRCore
import FHIRDatabase
import FHIRSearch
import JSON
import Primitives
import RecordModel

/// The Parameters that stand for R5's SubscriptionStatus, and the notifications that begin with them (the backport's
/// profiles `backport-subscription-status-r4` and `backport-subscription-notification-r4`).
struct SubscriptionStatus: Sendable {
    enum Kind: String, Sendable {
        case handshake, heartbeat
        case event = "event-notification"
        case query = "query-status"
    }

    /// A create, update or deletion.
    struct Change: Sendable {
        var version: RecordVersion
        /// As the subscriber may see it; nil for a deletion.
        var resource: JSONValue?
    }

    let kind: Kind
    let subscription: Resource
    /// nil for a Subscription that has no topic or is off. For an event it is the event's number.
    let events: Int?
    let base: String
    private let id: String = randomResourceID()

    private var url: String { "\(base)/Subscription/\(subscription.key.id)" }

    /// A `history` Bundle.
    func notification(of change: Change?, _ content: ChangeTopic.Content) -> JSONValue {
        let status: JSONValue = [
            "fullUrl": .string("urn:uuid:\(id)"),
            "resource": parameters(change, isEmpty: content == .empty),
            "request": ["method": "GET", "url": .string("\(url)/$status")],
            "response": ["status": "200"],
        ]
        var entries: [JSONValue] = [status]
        if let change, content != .empty {
            entries.append(entry(for: change, withResource: content == .fullResource))
        }
        return [
            "resourceType": "Bundle", "meta": Self.meta("notification"), "type": "history",
            "timestamp": .string(FHIRService.instantNow), "entry": .array(entries),
        ]
    }

    /// In the response to `$status`.
    var searchEntry: JSONValue {
        [
            "fullUrl": .string("urn:uuid:\(id)"),
            "resource": parameters(nil, isEmpty: false), "search": ["mode": "match"],
        ]
    }

    private func parameters(_ change: Change?, isEmpty: Bool) -> JSONValue {
        let tree: JSONObject = subscription.tree
        var list: [JSONValue] = [
            ["name": "subscription", "valueReference": ["reference": .string(url)]]
        ]
        if !isEmpty, ChangeTopic.isNamed(by: tree) {
            list.append(["name": "topic", "valueCanonical": .string(ChangeTopic.url)])
        }
        // A repeated handshake is like the first.
        let status: JSONValue = kind == .handshake ? "requested" : tree["status"] ?? "off"
        list.append(["name": "status", "valueCode": status])
        list.append(["name": "type", "valueCode": .string(kind.rawValue)])
        if let events {
            let count: JSONValue = .string("\(events)")
            list.append(["name": "events-since-subscription-start", "valueString": count])
            if let version = change?.version {
                var parts: [JSONValue] = [
                    ["name": "event-number", "valueString": count],
                    ["name": "timestamp", "valueInstant": Self.instant(of: version)],
                ]
                if !isEmpty {
                    let focus: JSONValue = [
                        "reference": .string("\(base)/\(Self.name(of: version))")
                    ]
                    parts.append(["name": "focus", "valueReference": focus])
                }
                list.append(["name": "notification-event", "part": .array(parts)])
            }
        }
        if kind != .handshake, let error = tree["error"] {
            list.append(["name": "error", "valueCodeableConcept": ["text": error]])
        }
        return [
            "resourceType": "Parameters", "id": .string(id), "meta": Self.meta("status"),
            "parameter": .array(list),
        ]
    }

    /// As in the resource's history.
    private func entry(for change: Change, withResource: Bool) -> JSONValue {
        let name: String = Self.name(of: change.version)
        let (method, target, status): (String, String, String) =
            switch change.version.content?.version {
            case nil: ("DELETE", name, "204")
            case 1?: ("POST", String(name.prefix { $0 != "/" }), "201")
            default: ("PUT", name, "200")
            }
        var entry = JSONObject(["fullUrl": .string("\(base)/\(name)")])
        if withResource { entry["resource"] = change.resource }
        entry["request"] = ["method": .string(method), "url": .string(target)]
        entry["response"] = [
            "status": .string(status), "etag": .string(EntityTag.text(change.version.modRevision)),
            "lastModified": Self.instant(of: change.version),
        ]
        return .object(entry)
    }

    private static func name(of version: RecordVersion) -> String {
        String(decoding: version.key, as: UTF8.self)
    }

    private static func instant(of version: RecordVersion) -> JSONValue {
        .string(Moment.instant(microseconds: version.timestamp.microseconds))
    }

    private static func meta(_ profile: String) -> JSONValue {
        let url: String =
            "\(ChangeTopic.guide)StructureDefinition/backport-subscription-\(profile)-r4"
        return ["profile": [.string(url)]]
    }
}
