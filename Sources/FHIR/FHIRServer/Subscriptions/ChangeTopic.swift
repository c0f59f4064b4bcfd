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

    /// The filters together, as the criteria of an R4 Subscription.
    let search: String
    let content: Content
    let heartbeat: Duration?

    static func isNamed(by subscription: JSONObject) -> Bool {
        subscription["criteria"]?.string == url
    }

    init(_ options: BackportOptions) throws(FHIRFailure) {
        search = try Self.search(options.filters)
        guard let content = options.content else {
            throw RestHook.failure(
                "channel.payload", "it needs the extension backport-payload-content")
        }
        (self.content, heartbeat) = (content, options.heartbeat)
    }

    /// A filter is `Type`, `Type?query`, `Type.query` or only a query. A resource must pass all of them.
    private static func search(_ filters: [String]) throws(FHIRFailure) -> String {
        var (types, queries): (Set<Substring>, [Substring]) = ([], [])
        for text in filters {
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
