import FHIRCore
import FHIRDatabase
import JSON
import Primitives
import RecordModel

/// The options of a Subscription to the creates, updates and deletions of one resource type. It follows HL7's
/// "Subscriptions R5 Backport" 1.1.0 for R4.
struct ChangeTopic: Sendable {
    enum Content: String, Sendable {
        case empty
        case idOnly = "id-only"
        case fullResource = "full-resource"
    }

    /// `Subscription.criteria`.
    static let url: String = "urn:spine:topic:changes"
    static let guide: String = "http://hl7.org/fhir/uv/subscriptions-backport/"

    private static let timeoutSeconds: Int = 10

    /// The filters together, as the criteria of an R4 Subscription.
    let search: String
    let content: Content
    let heartbeat: Duration?

    /// nil if the Subscription has other criteria.
    init?(_ subscription: JSONObject) throws(FHIRFailure) {
        guard subscription["criteria"]?.string == Self.url else { return nil }
        let channel: JSONValue? = subscription["channel"]
        search = try Self.search(Self.values("filter-criteria", in: subscription["_criteria"]))
        let contents: [JSONValue] = Self.values("payload-content", in: channel?["_payload"])
        guard contents.count == 1, let content = contents[0].string.flatMap(Content.init) else {
            throw RestHook.failure(
                "channel.payload",
                "it needs one extension backport-payload-content, with empty, id-only or full-resource"
            )
        }
        self.content = content
        heartbeat = try Self.number("heartbeat-period", atLeast: 1, in: channel).map {
            .seconds($0)
        }
        // These two are upper limits, which one event and the fixed timeout keep.
        _ = try Self.number("timeout", atLeast: Self.timeoutSeconds, in: channel)
        _ = try Self.number("max-count", atLeast: 1, in: channel)
        guard Self.values("channel-type", in: channel?["_type"]).isEmpty else {
            throw RestHook.failure("channel.type", "only rest-hook is supported", .notSupported)
        }
    }

    /// The values of the guide's extension `backport-NAME` on an element; null for one that has none.
    private static func values(_ name: String, in element: JSONValue?) -> [JSONValue] {
        (element?["extension"]?.array ?? []).filter {
            $0["url"]?.string == "\(guide)StructureDefinition/backport-\(name)"
        }.map { $0.object?.members.first { $0.name.hasPrefix("value") }?.value ?? .null }
    }

    private static func number(_ name: String, atLeast least: Int, in channel: JSONValue?)
        throws(FHIRFailure) -> Int?
    {
        let found: [JSONValue] = values(name, in: channel)
        guard let first = found.first else { return nil }
        guard found.count == 1, case .number(let text) = first, let number = Int32(text),
            number >= least
        else {
            throw RestHook.failure(
                "channel", "the extension backport-\(name) needs one integer of at least \(least)")
        }
        return Int(number)
    }

    /// A filter is `Type`, `Type?query`, `Type.query` or only a query. A resource must pass all of them.
    private static func search(_ filters: [JSONValue]) throws(FHIRFailure) -> String {
        var (types, queries): (Set<Substring>, [Substring]) = ([], [])
        for filter in filters {
            guard let text = filter.string, !text.isEmpty else {
                throw RestHook.failure("criteria", "backport-filter-criteria needs a valueString")
            }
            let head: Substring = text.prefix { $0 != "?" && $0 != "." }
            let hasType: Bool = ResourceType.exists(String(head))
            if hasType { types.insert(head) }
            queries.append(hasType ? text.dropFirst(head.count + 1) : text[...])
        }
        guard types.count == 1, let type = types.first else {
            throw RestHook.failure(
                "criteria",
                "its extensions backport-filter-criteria must name one resource type, as in Observation?code=1975-2"
            )
        }
        return "\(type)?\(queries.joined(separator: "&"))"
    }
}
