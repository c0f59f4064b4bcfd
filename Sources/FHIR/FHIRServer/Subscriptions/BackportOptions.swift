import FHIRDatabase
import JSON

/// The extensions of HL7's "Subscriptions R5 Backport" on one Subscription.
///
/// None is ignored, not even a misspelt or misplaced one: the endpoint could get more than its owner asked for.
struct BackportOptions: Sendable {
    /// The guide's timeout is an upper limit. A longer wait would also delay the change to a new endpoint.
    private static let timeoutSecondsMax: Int = 60
    private static let prefix: String = ChangeTopic.guide + "StructureDefinition/backport-"
    /// By name, the element that has it.
    private static let contexts: [String: String] = [
        "filter-criteria": "criteria", "payload-content": "channel.payload",
        "heartbeat-period": "channel", "timeout": "channel", "max-count": "channel",
    ]
    /// Parts of the URLs of other extensions that limit what is sent: the guide's, R5's elements, and Medplum's filters.
    private static let unsupported: [String] = [
        "subscriptions-backport", "extension-subscription.content",
        "extension-subscription.filterby", "extension-subscription.topic",
        "extension-subscription.channeltype", "fhir-path-criteria-expression",
        "subscription-supported-interaction",
    ]

    private(set) var filters: [String] = []
    private(set) var content: ChangeTopic.Content?
    private(set) var heartbeat: Duration?
    private(set) var timeout: Duration?
    private var names: Set<String> = []

    /// - Throws: 422 with the cause.
    init(_ subscription: JSONObject) throws(FHIRFailure) {
        try read(.object(subscription), at: [])
    }

    /// Refuses what only a topic's notifications can express.
    ///
    /// - Parameter hasEvents: the notifications are a service's CloudEvents, which have one form.
    func checkWithoutTopic(hasEvents: Bool) throws(FHIRFailure) {
        var refused: [String] = ["filter-criteria", "heartbeat-period"]
        if hasEvents || content == .idOnly { refused.append("payload-content") }
        guard let name = refused.first(where: names.contains) else { return }
        throw RestHook.failure(
            Self.contexts[name] ?? "",
            "this backport-\(name) needs the criteria \(ChangeTopic.url), with the search in backport-filter-criteria",
            .notSupported)
    }

    private mutating func read(_ element: JSONValue, at path: [String]) throws(FHIRFailure) {
        for item in element.array ?? [] { try read(item, at: path) }
        for member in element.object?.members ?? [] where member.name != "contained" {
            let inner: [String] = path + [String(member.name.trimmingPrefix("_"))]
            let place: String = inner.joined(separator: ".")
            guard member.name != "modifierExtension" else {
                throw RestHook.failure(place, "no modifier is supported", .notSupported)
            }
            for item in member.name == "extension" ? member.value.array ?? [member.value] : [] {
                try add(item, on: path.joined(separator: "."), place: place)
            }
            try read(member.value, at: inner)
        }
    }

    private mutating func add(_ item: JSONValue, on context: String, place: String)
        throws(FHIRFailure)
    {
        let url: String = item["url"]?.string ?? ""
        let name: String = url.hasPrefix(Self.prefix) ? "\(url.dropFirst(Self.prefix.count))" : ""
        guard let expected = Self.contexts[name] else {
            guard Self.unsupported.contains(where: { url.lowercased().contains($0) }) else {
                return
            }
            let hint: String = name == "channel-type" ? "; the only channel is rest-hook" : ""
            throw RestHook.failure(
                place, "the extension \(url.prefix(200)) is not supported\(hint)", .notSupported)
        }
        func failure(_ reason: String) -> FHIRFailure {
            RestHook.failure(place, "the extension backport-\(name) \(reason)")
        }
        guard context == expected else { throw failure("belongs on Subscription.\(expected)") }
        let isNew: Bool = names.insert(name).inserted
        let value: JSONValue? = item.object?.members.first { $0.name.hasPrefix("value") }?.value
        if name == "filter-criteria" {
            guard let text = value?.string, !text.isEmpty else {
                throw failure("needs a valueString")
            }
            return filters.append(text)
        }
        guard isNew else { throw failure("may occur only once") }
        if name == "payload-content" {
            content = value?.string.flatMap(ChangeTopic.Content.init)
            guard content != nil else { throw failure("needs empty, id-only or full-resource") }
            return
        }
        guard case .number(let text)? = value, let number = Int32(text), number >= 1 else {
            throw failure("needs an integer of at least 1")
        }
        // A notification has one event, which keeps any max-count.
        if name == "heartbeat-period" { heartbeat = .seconds(number) }
        if name == "timeout" { timeout = .seconds(min(Int(number), Self.timeoutSecondsMax)) }
    }
}
